// The `round_robin` policy picks the least recently used candidate. This keeps the rotation intact
// when a backend is added or removed, which a simple list index would not. Each worker thread
// starts with a random order, so that the workers do not all begin with the same backend.
#include <array>
#include <limits>
#include <optional>

#include "balancer/policies/candidates.h"
#include "balancer/policies/policy.h"

namespace synod::balancer {
namespace {

class RoundRobinPolicy final : public Policy {
 public:
  size_t Pick(absl::Span<const Backend* const> candidates, const PickContext& context) override {
    // Each class of RPC method, such as reads or streams, has its own rotation. With a shared
    // rotation, a client that alternates between reads and streams would send all reads to the same
    // half of the backends.
    Rotation& rotation = rotations_[static_cast<size_t>(context.method_class)];
    rotation.last_picks.Prune(candidates);
    size_t best_index = 0;
    uint64_t oldest_pick = std::numeric_limits<uint64_t>::max();
    for (size_t i = 0; i < candidates.size(); ++i) {
      const uint64_t last_pick = LastPickOf(rotation, *candidates[i], context);
      if (last_pick < oldest_pick) {
        best_index = i;
        oldest_pick = last_pick;
      }
    }
    *rotation.last_picks.Find(*candidates[best_index]) = ++rotation.sequence;
    return best_index;
  }

  // In a large pool, a change of the backends shifts the rotation, which costs each at most a turn.
  const Backend* Draw(const CandidateIndex& candidates, const PickContext& context) override {
    std::optional<uint64_t>& cursor = rotations_[static_cast<size_t>(context.method_class)].cursor;
    const size_t count = candidates.backends().size();
    cursor = cursor ? (*cursor + 1) % count : context.random->Below(count);
    return candidates.backends()[*cursor];
  }

 private:
  struct Rotation {
    BackendStateMap<uint64_t> last_picks;
    uint64_t sequence = uint64_t{1} << 32;  // See LastPickOf() for the initial value.
    std::optional<uint64_t> cursor;         // The result of the last Draw().
  };

  // Returns the sequence number of the last pick of `backend`. A new backend gets a random number
  // below the initial sequence number, so that it is picked before any backend that has already
  // been picked.
  static uint64_t LastPickOf(Rotation& rotation, const Backend& backend,
                             const PickContext& context) {
    if (const uint64_t* last_pick = rotation.last_picks.Find(backend)) return *last_pick;
    return rotation.last_picks.Insert(backend, context.random->Below(uint64_t{1} << 32));
  }

  std::array<Rotation, kMethodClassCount> rotations_;
};

}  // namespace

std::unique_ptr<Policy> MakeRoundRobinPolicy() {
  return std::make_unique<RoundRobinPolicy>();
}

}  // namespace synod::balancer
