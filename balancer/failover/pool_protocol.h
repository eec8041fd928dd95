// The points at which the protocol of a pool can take part in a call (call_state_machine.h).
//
// The default implementations are the whole protocol of a generic pool, whose calls the balancer
// does not understand. cluster_failover.h overrides them for a Synod cluster.
//
// Deterministic and not thread-safe. A method that starts or fails the call may destroy it.
#ifndef SYNOD_BALANCER_FAILOVER_POOL_PROTOCOL_H_
#define SYNOD_BALANCER_FAILOVER_POOL_PROTOCOL_H_

#include <memory>
#include <optional>

#include "balancer/failover/call_failure.h"
#include "balancer/policies/retry.h"
#include "balancer/view/backend_stats.h"
#include "common/grpc/outcome.h"
#include "common/http/header_list.h"

namespace synod::balancer {

class CallStateMachine;

class PoolProtocol {
 public:
  virtual ~PoolProtocol() = default;

  // Returns true if the call is known to change state, so that no error may hide its execution.
  virtual bool is_write() const { return false; }
  // Returns false if the latency of the call says nothing about the backend.
  virtual bool IsTimed() const { return true; }
  // Returns true if the call should not share a connection with other kinds of calls, because it
  // keeps something alive.
  virtual bool is_renewal() const { return false; }

  // --- In the order of an attempt ----------------------------------------------------------------

  // Returns false if it has failed the call, made it wait, or restarted it.
  virtual bool PrepareRouting() { return true; }
  virtual void OnRouted() {}
  virtual void AddHeaders() {}
  virtual void OnConnected() {}
  // May start or fail a call that is waiting for more of its request.
  virtual void OnRequestBodyChanged() {}
  // Returns true if `silence` is not the backend's fault.
  virtual bool HasReasonToBeSlow(absl::Duration /*silence*/) { return false; }
  virtual void OnResponseBegun(const HeaderList& /*headers*/) {}
  // These two methods see an error before and after RetryState has ruled out another attempt. They
  // return true if they have dealt with it, so that the owner must not see it.
  virtual bool InterceptInstruction(const HeaderList& /*response*/,
                                    const std::optional<rpc::Outcome>& /*outcome*/) {
    return false;
  }
  virtual bool InterceptMisleadingError(const HeaderList& /*response*/, CallResult /*result*/,
                                        const std::optional<rpc::Outcome>& /*outcome*/) {
    return false;
  }
  // Returns true if the backend is about to end the stream of an abandoned attempt by itself.
  virtual bool ExpectsEndOfStream() const { return false; }
  // Called if a stream ends without a complete response. May amend `attempt`.
  virtual void OnStreamClosed(FailedAttempt& /*attempt*/, bool /*has_response_begun*/) {}
  // Called before the retry limits are applied to an attempt that has failed or moves.
  virtual void CreditProgress() {}

  // --- Waiting -----------------------------------------------------------------------------------

  // Returns true if the call waits for the pool as a whole to recover.
  virtual bool AwaitsRecovery() const { return false; }
  // Returns a better explanation than the failure of the last attempt, if there is one.
  virtual std::optional<CallFailure> ExplainOutage() const { return std::nullopt; }
  // These two methods concern a call that this object has suspended.
  virtual bool is_waiting_for_view() const { return false; }
  virtual void OnWaitEnded() {}
};

// Returns the protocol of `call`, or null if the default one applies. Requires only call.context()
// and call.method().
std::unique_ptr<PoolProtocol> MakePoolProtocol(CallStateMachine* call, MonotonicTime now);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_FAILOVER_POOL_PROTOCOL_H_
