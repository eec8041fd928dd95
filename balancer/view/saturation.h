// Tells whether a generic pool needs all of its capacity.
#ifndef SYNOD_BALANCER_VIEW_SATURATION_H_
#define SYNOD_BALANCER_VIEW_SATURATION_H_

#include <cstddef>

#include "balancer/view/view.h"

namespace synod::balancer {

// Returns true if at least half of the ready backends are saturated. Hedging, slow start and the
// ejection of a backend that serves most of its calls would then cost more calls than they save.
inline bool IsSaturated(const View& view) {
  size_t ready = 0;
  size_t saturated = 0;
  constexpr size_t kMaxSamples = 128;  // A hedge in a large pool must not look at every backend.
  for (size_t i = 0; i < view.backends.size(); i += view.backends.size() / kMaxSamples + 1) {
    const Backend& backend = view.backends[i];
    if (backend.state != BackendState::kReady) continue;
    ++ready;
    saturated += backend.stats->gate.is_saturated() ? 1 : 0;
  }
  return saturated > 0 && 2 * saturated >= ready;
}

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_VIEW_SATURATION_H_
