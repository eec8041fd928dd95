#include <array>
#include <limits>

#include "balancer/policies/by_address.h"
#include "balancer/policies/policies.h"

namespace synod::balancer {
namespace {

class RoundRobin final : public Policy {
 public:
  size_t Pick(absl::Span<const Backend* const> candidates, const PickContext& context) override {
    // Each method class has its own rotation. With a shared rotation, a client that alternates
    // between reads and streams would send all reads to the same half of the backends.
    Rotation& rotation = rotations_[static_cast<size_t>(context.method_class)];
    rotation.last.Prune(candidates);
    size_t best = 0;
    uint64_t oldest_pick = std::numeric_limits<uint64_t>::max();
    for (size_t i = 0; i < candidates.size(); ++i) {
      const uint64_t last_pick = LastPickOf(rotation, *candidates[i], context);
      if (last_pick < oldest_pick) {
        best = i;
        oldest_pick = last_pick;
      }
    }
    *rotation.last.Find(*candidates[best]) = ++rotation.sequence;
    return best;
  }

 private:
  struct Rotation {
    ByAddress<uint64_t> last;
    uint64_t sequence = uint64_t{1} << 32;  // Greater than any initial position.
  };

  // A new backend gets a random position ahead of all backends that have already been picked.
  static uint64_t LastPickOf(Rotation& rotation, const Backend& backend,
                             const PickContext& context) {
    if (const uint64_t* last_pick = rotation.last.Find(backend)) return *last_pick;
    return rotation.last.Insert(backend, context.random->Below(uint64_t{1} << 32));
  }

  std::array<Rotation, kMethodClasses> rotations_;
};

}  // namespace

std::unique_ptr<Policy> MakeRoundRobin() {
  return std::make_unique<RoundRobin>();
}

}  // namespace synod::balancer
