// Effective weights of a set of candidates. An unknown weight counts as the mean of the known
// weights.
#ifndef SYNOD_BALANCER_POLICIES_WEIGHTS_H_
#define SYNOD_BALANCER_POLICIES_WEIGHTS_H_

#include <algorithm>
#include <cstdint>

#include "absl/types/span.h"
#include "balancer/view/view.h"

namespace synod::balancer {

// A weight of 0 means "no calls", not "unknown". If all known weights are 0, every weight counts as
// 1.
class EffectiveWeights {
 public:
  explicit EffectiveWeights(absl::Span<const Backend* const> candidates) {
    int64_t known_count = 0;
    for (const Backend* backend : candidates) {
      if (!backend->weight) continue;
      ++known_count;
      mean_ += *backend->weight;
    }
    all_equal_ = mean_ == 0;
    mean_ = known_count == 0 ? 1 : std::max<int64_t>(1, mean_ / known_count);
  }

  int64_t Get(const Backend& backend) const {
    if (all_equal_) return 1;
    return backend.weight ? int64_t{*backend.weight} : mean_;
  }

 private:
  int64_t mean_ = 0;
  bool all_equal_ = false;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_POLICIES_WEIGHTS_H_
