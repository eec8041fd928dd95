// The `least_request` policy picks the candidate with the fewest in-flight calls of the same method
// class. If the weights differ, it picks at random with probability proportional to weight / (calls
// in flight + 1). This is Envoy's weighted least request algorithm with active_request_bias = 1.
#include "balancer/policies/candidates.h"
#include "balancer/policies/policy.h"

namespace synod::balancer {
namespace {

class LeastRequestPolicy final : public Policy {
 public:
  PolicyNeeds needs() const override { return {.weights = true, .method_avoidance = true}; }

  size_t Pick(absl::Span<const Backend* const> candidates, const PickContext& context) override {
    const EffectiveWeights weights(candidates);
    const int64_t first_weight = weights.Get(*candidates[0]);
    for (const Backend* backend : candidates) {
      if (weights.Get(*backend) != first_weight)
        return PickWeightedRandom(candidates, weights, context);
    }
    return ChooseCheapest(candidates, *context.random, [&context](const Backend& backend) {
      return InFlightCalls(backend, context);
    });
  }

  // Without load, the first draw always wins, so the shares follow the weights.
  const Backend* Draw(const CandidateIndex& candidates, const PickContext& context) override {
    const Backend* const first = candidates.AtWeightedPosition(context.random->Next());
    const Backend* const second = candidates.AtWeightedPosition(context.random->Next());
    const EffectiveWeights& weights = candidates.weights();
    return InFlightCalls(*second, context) * weights.Get(*first) <
                   InFlightCalls(*first, context) * weights.Get(*second)
               ? second
               : first;
  }

 private:
  static int InFlightCalls(const Backend& backend, const PickContext& context) {
    return backend.stats->Load(context.method_class);
  }

  static size_t PickWeightedRandom(absl::Span<const Backend* const> candidates,
                                   const EffectiveWeights& weights, const PickContext& context) {
    const auto load_adjusted_weight = [&](size_t i) {
      return static_cast<double>(weights.Get(*candidates[i])) /
             (InFlightCalls(*candidates[i], context) + 1.0);
    };
    // Weighted reservoir sampling. Candidate i replaces the current choice with probability
    // load_adjusted_weight(i) / sum, where `sum` is the running total. As a result, each candidate
    // is selected in proportion to its load-adjusted weight.
    double sum = 0;
    size_t chosen_index = 0;
    for (size_t i = 0; i < candidates.size(); ++i) {
      const double candidate_weight = load_adjusted_weight(i);
      sum += candidate_weight;
      if (candidate_weight > 0 && context.random->NextDouble() * sum < candidate_weight)
        chosen_index = i;
    }
    return chosen_index;
  }
};

}  // namespace

std::unique_ptr<Policy> MakeLeastRequestPolicy() {
  return std::make_unique<LeastRequestPolicy>();
}

}  // namespace synod::balancer
