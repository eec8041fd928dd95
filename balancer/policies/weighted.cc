// The `weighted` policy is smooth weighted round robin, as in nginx's
// ngx_http_upstream_round_robin. Weights a=5, b=1, c=1 yield the sequence "aabacaa", and any seven
// consecutive picks match the weights exactly. A candidate whose weight is unknown gets the mean of
// the known weights. A candidate with weight 0 receives no calls unless all weights are 0. Unlike
// nginx, this policy does not lower a backend's weight after failures, because outlier detection
// already ejects failing backends.
#include <algorithm>
#include <array>
#include <optional>

#include "balancer/policies/candidates.h"
#include "balancer/policies/policy.h"

namespace synod::balancer {
namespace {

class WeightedPolicy final : public Policy {
 public:
  PolicyNeeds needs() const override { return {.weights = true, .load_weights = true}; }

  size_t Pick(absl::Span<const Backend* const> candidates, const PickContext& context) override {
    States& states = states_[static_cast<size_t>(context.method_class)];
    states.Prune(candidates);
    const EffectiveWeights weights(candidates);
    int64_t total_weight = 0;
    bool weights_changed = false;
    for (const Backend* candidate : candidates) {
      const int64_t weight = weights.Get(*candidate);
      State* state = states.Find(*candidate);
      if (state == nullptr) state = &states.Insert(*candidate, {});
      weights_changed |= state->weight != weight;
      state->weight = weight;
      total_weight += weight;
    }
    State* best = nullptr;
    size_t best_index = 0;
    for (size_t i = 0; i < candidates.size(); ++i) {
      State* state = states.Find(*candidates[i]);
      if (state->weight == 0) continue;
      // When the weights change, clamp the credit to the new total weight instead of resetting it.
      // If frequent changes kept resetting the credits, the backend with the highest weight would
      // always be picked.
      if (weights_changed) state->credit = std::clamp(state->credit, -total_weight, total_weight);
      state->credit += state->weight;
      if (best != nullptr && state->credit <= best->credit) continue;
      best = state;
      best_index = i;
    }
    best->credit -= total_weight;
    return best_index;
  }

  // Steps of the golden ratio cover any range evenly, however few of them are taken.
  const Backend* Draw(const CandidateIndex& candidates, const PickContext& context) override {
    constexpr uint64_t kGoldenRatioStep = 0x9e3779b97f4a7c15;
    std::optional<uint64_t>& position = positions_[static_cast<size_t>(context.method_class)];
    position = position ? *position + kGoldenRatioStep : context.random->Next();
    return candidates.AtWeightedPosition(*position);
  }

 private:
  struct State {
    int64_t weight = 0;
    int64_t credit = 0;  // current_weight in nginx's smooth weighted round robin. Highest wins.
  };
  using States = BackendStateMap<State>;

  std::array<States, kMethodClassCount> states_;
  std::array<std::optional<uint64_t>, kMethodClassCount> positions_;  // Set by the last Draw().
};

}  // namespace

std::unique_ptr<Policy> MakeWeightedPolicy() {
  return std::make_unique<WeightedPolicy>();
}

}  // namespace synod::balancer
