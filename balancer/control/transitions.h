// Detects changes of the backends, the leader, the routing settings and the verdict.
#ifndef SYNOD_BALANCER_CONTROL_TRANSITIONS_H_
#define SYNOD_BALANCER_CONTROL_TRANSITIONS_H_

#include <map>
#include <string>
#include <vector>

#include "balancer/control/core/observed.h"
#include "balancer/control/timeline.h"
#include "balancer/view/view.h"
#include "common/log/logger.h"
#include "synod/cluster/v1/diagnosis.pb.h"

namespace synod::balancer {

// `old_view` is null if `new_view` is the first view.
void RecordTransitions(const View* old_view, const View& new_view, Timeline& timeline);

// Records that the verdict has changed to that of `diagnosis`.
void RecordVerdict(const cluster::v1::Diagnosis& diagnosis, Timeline& timeline);

// Logs why backends are unreachable. RecordTransitions() does not cover this, because the error can
// change while the backend's state stays the same. Not thread-safe.
class BackendErrorLog {
 public:
  // Logs the current error of each backend, unless the same error has already been logged recently
  // during that backend's current outage.
  void LogNewErrors(const ObservedBackends& observed, Logger& log);

 private:
  std::map<std::string, std::vector<std::string>>
      logged_errors_;  // Keyed by address. Each list starts with the oldest error.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_TRANSITIONS_H_
