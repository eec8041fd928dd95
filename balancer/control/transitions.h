// Logs changes to the backend states, the leader and the routing settings, one line per change.
#ifndef SYNOD_BALANCER_CONTROL_TRANSITIONS_H_
#define SYNOD_BALANCER_CONTROL_TRANSITIONS_H_

#include <map>
#include <string>
#include <vector>

#include "balancer/control/core/observed.h"
#include "balancer/view/view.h"
#include "common/log/logger.h"

namespace synod::balancer {

// `old_view` is null if `new_view` is the first view.
void LogTransitions(const View* old_view, const View& new_view, Logger& log);

// Logs why backends are unreachable. The reason can change while the state stays the same.
// Not thread-safe.
class BackendErrorLog {
 public:
  // Logs each error unless it was recently logged for the same backend during the current outage.
  void LogNewErrors(const ObservedBackends& observed, Logger& log);

 private:
  std::map<std::string, std::vector<std::string>>
      logged_errors_;  // Keyed by address, oldest first.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_TRANSITIONS_H_
