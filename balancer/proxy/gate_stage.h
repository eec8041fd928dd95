// Passes a generic call through the gate of its backend (overload/backend_gate.h). Under a limit,
// the call waits for room or is rejected. The stage also reports how each attempt has ended, from
// which the gate learns whether it needs a limit. Must follow the stages that choose the backend.
//
// Not thread-safe.
#ifndef SYNOD_BALANCER_PROXY_GATE_STAGE_H_
#define SYNOD_BALANCER_PROXY_GATE_STAGE_H_

#include <memory>
#include <optional>

#include "balancer/failover/stage.h"
#include "balancer/overload/backend_gate.h"
#include "balancer/policies/route_table.h"
#include "balancer/proxy/backend_call.h"
#include "common/limits/client_id.h"
#include "common/net/task_scope.h"

namespace synod::balancer {

class GateStage final : public Stage {
 public:
  // The arguments must outlive the stage. `client` is read when the call has to wait.
  GateStage(BackendCall* call, const RouteRule* rule, const ClientId* client)
      : call_(*call), rule_(*rule), client_(*client) {}

  Step Before(CallStateMachine& call) override;
  CallResult OnAttemptEnded(CallResult result, std::optional<absl::StatusCode> code) override;
  bool Observe(CallStateMachine& call, Event event) override;

 private:
  // Exists while the call is in the gate's queue.
  struct Wait {
    explicit Wait(EventLoop* loop) : scope(loop) {}

    TaskScope scope;  // Brings the gate's decision from any thread to this one.
    std::optional<BackendGate::Admission> decision;
  };

  Step EnterLimitedGate(BackendGate& gate);
  Step EndWait();
  Step Reject(const BackendGate::Admission& admission);
  void Leave();

  BackendGate::Call Describe() const;
  // Returns false for the calls that the limits do not apply to.
  bool CountsAsLoad(const BackendGate& gate, absl::Duration age) const;
  bool LooksLikeStream() const;
  bool HasBackendChanged() const;
  bool HasOtherBackendRoom() const;

  BackendCall& call_;
  const RouteRule& rule_;
  const ClientId& client_;
  BackendGate* gate_ = nullptr;  // Set while the call is queued there, or has a slot.
  BackendGate::Ticket ticket_;
  MonotonicTime queue_time_ = MonotonicTime::InfiniteFuture();  // When the attempt began to wait.
  std::unique_ptr<Wait> wait_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_GATE_STAGE_H_
