// Computes the weight of each candidate backend for the balancing policies. A backend whose weight
// is unknown gets the mean of the known weights.
#ifndef SYNOD_BALANCER_POLICIES_WEIGHTS_H_
#define SYNOD_BALANCER_POLICIES_WEIGHTS_H_

#include <algorithm>
#include <cstdint>

#include "absl/types/span.h"
#include "balancer/view/view.h"

namespace synod::balancer {

// A backend with weight 0 receives no calls. However, if all known weights are 0, every backend is
// given weight 1.
class EffectiveWeights {
 public:
  explicit EffectiveWeights(absl::Span<const Backend* const> candidates) {
    int64_t known_count = 0;
    for (const Backend* backend : candidates) {
      if (!backend->weight) continue;
      ++known_count;
      mean_weight_ += *backend->weight;
    }
    use_equal_weights_ = mean_weight_ == 0;
    mean_weight_ = known_count == 0 ? 1 : std::max<int64_t>(1, mean_weight_ / known_count);
  }

  int64_t Get(const Backend& backend) const {
    if (use_equal_weights_) return 1;
    return backend.weight ? int64_t{*backend.weight} : mean_weight_;
  }

 private:
  int64_t mean_weight_ = 0;
  bool use_equal_weights_ = false;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_POLICIES_WEIGHTS_H_
