// One log line per change of a backend's state, of the leader, the policy or the weights.
#ifndef SYNOD_BALANCER_CONTROL_TRANSITIONS_H_
#define SYNOD_BALANCER_CONTROL_TRANSITIONS_H_

#include <map>
#include <string>
#include <vector>

#include "balancer/control/observed.h"
#include "balancer/view/view.h"
#include "common/log/logger.h"

namespace synod::balancer {

// `before` is null for the first view.
void LogTransitions(const View* before, const View& after, Logger& log);

// Logs why backends are unreachable, which can change while their state stays the same.
// Thread-safety: none.
class BackendErrorLog {
 public:
  // Logs each problem that is not among the last few logged for its backend during this outage.
  void LogNew(const ObservedBackends& observed, Logger& log);

 private:
  std::map<std::string, std::vector<std::string>> logged_;  // By address, oldest first.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_TRANSITIONS_H_
