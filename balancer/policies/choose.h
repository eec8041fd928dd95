// Selects the backend with the lowest cost. Used by the `performance` and `least_request` policies.
#ifndef SYNOD_BALANCER_POLICIES_CHOOSE_H_
#define SYNOD_BALANCER_POLICIES_CHOOSE_H_

#include <cstddef>

#include "balancer/policies/policy.h"

namespace synod::balancer {

// With this many candidates or fewer, a full scan is cheaper and more accurate than sampling two of
// them at random.
inline constexpr size_t kFullScanLimit = 5;

// Returns the index of the candidate with the lowest cost(candidate). Compares all candidates if
// there are at most kFullScanLimit, breaking ties at random. Otherwise compares two random
// candidates (power of two choices), so that multiple balancers do not all pick the same backend.
template <class Cost>
size_t ChooseCheapest(absl::Span<const Backend* const> candidates, Random& random, Cost cost) {
  const size_t count = candidates.size();
  if (count > kFullScanLimit) {
    const size_t first = random.Below(count);
    const size_t second = (first + 1 + random.Below(count - 1)) % count;
    return cost(*candidates[second]) < cost(*candidates[first]) ? second : first;
  }
  size_t best_index = 0;
  auto best_cost = cost(*candidates[0]);
  size_t tie_count = 1;
  for (size_t i = 1; i < count; ++i) {
    const auto candidate_cost = cost(*candidates[i]);
    if (candidate_cost < best_cost) {
      best_index = i;
      best_cost = candidate_cost;
      tie_count = 1;
    } else if (candidate_cost == best_cost && random.Below(++tie_count) == 0) {
      best_index = i;  // Each of k tied candidates is chosen with probability 1/k.
    }
  }
  return best_index;
}

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_POLICIES_CHOOSE_H_
