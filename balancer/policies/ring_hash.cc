// The `ring_hash` policy sends all calls with the same key to the same backend. Adding or removing
// a backend moves only the keys of that backend. Calls without a key rotate over the candidates.
//
// The name is the one that gRPC and Envoy use for consistent hashing. The algorithm is rendezvous
// hashing (Thaler and Ravishankar, 1998): the candidate with the highest hash of the key and the
// backend's name wins. It gives the same guarantees as a ring, spreads keys more evenly, and has no
// table to rebuild when the candidates change. The hash function is the same in every process, so
// all balancers agree on the backend for a key.
#include <xxhash.h>

#include "balancer/policies/policy.h"

namespace synod::balancer {
namespace {

class RingHashPolicy final : public Policy {
 public:
  size_t Pick(absl::Span<const Backend* const> candidates, const PickContext& context) override {
    if (context.hash_key.empty()) return rotation_->Pick(candidates, context);
    const uint64_t key_hash = XXH64(context.hash_key.data(), context.hash_key.size(), /*seed=*/0);
    size_t best_index = 0;
    uint64_t best_score = 0;
    for (size_t i = 0; i < candidates.size(); ++i) {
      const std::string& name = candidates[i]->name;
      const uint64_t score = XXH64(name.data(), name.size(), key_hash);
      if (score <= best_score) continue;
      best_index = i;
      best_score = score;
    }
    return best_index;
  }

  const Backend* Draw(const CandidateIndex& candidates, const PickContext& context) override {
    return rotation_->Draw(candidates, context);
  }

  PolicyNeeds needs() const override { return {.hash_key = true}; }

 private:
  const std::unique_ptr<Policy> rotation_ = *MakePolicy("round_robin");
};

}  // namespace

std::unique_ptr<Policy> MakeRingHashPolicy() {
  return std::make_unique<RingHashPolicy>();
}

}  // namespace synod::balancer
