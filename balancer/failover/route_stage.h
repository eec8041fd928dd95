// Chooses the backend of each attempt, and decides whether a failed attempt is repeated. The router
// and RetryState (policies/retry.h) have the rules.
//
// Deterministic and not thread-safe.
#ifndef SYNOD_BALANCER_FAILOVER_ROUTE_STAGE_H_
#define SYNOD_BALANCER_FAILOVER_ROUTE_STAGE_H_

#include "balancer/failover/stage.h"

namespace synod::balancer {

class RouteStage final : public Stage {
 public:
  // If no backend is usable, the route has none, and the call backs off after the last stage.
  Step Before(CallStateMachine& call) override;
  void OnSend(CallStateMachine& call) override;
  // Never accepts an error that has no response.
  Verdict After(CallStateMachine& call, AttemptError& error) override;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_FAILOVER_ROUTE_STAGE_H_
