// Gives a write a slot in a session, which makes it safe to retry even if an earlier attempt was
// executed (common/etcd/session_write.h). Without a slot, a write is not retried once it may have
// been executed.
//
// Deterministic and not thread-safe.
#ifndef SYNOD_BALANCER_CLUSTER_STAGES_SESSION_STAGE_H_
#define SYNOD_BALANCER_CLUSTER_STAGES_SESSION_STAGE_H_

#include <cstdint>
#include <optional>

#include "balancer/cluster/stages/session_pool.h"
#include "balancer/failover/stage.h"
#include "common/etcd/methods.h"

namespace synod::balancer {

class SessionStage;

// Provides the slots of the shard in which a call is.
class SessionSource {
 public:
  virtual ~SessionSource() = default;
  // Calls SessionStage::OnSlot() once, possibly before returning, unless Cancel() comes first.
  virtual void Acquire(SessionStage& waiter) = 0;
  virtual void Cancel(SessionStage& waiter) = 0;
  // Reports that the cluster does not know the session that `stage` has used.
  virtual void OnSessionExpired(SessionStage& stage) = 0;
};

class SessionStage final : public Stage {
 public:
  // If `source` is null, the call gets no slot. Otherwise, `method` must be known. The arguments
  // must outlive the stage.
  SessionStage(CallStateMachine* call, const etcd::MethodInfo* method, SessionSource* source)
      : call_(*call), method_(method), source_(source) {}

  const CallStateMachine& call() const { return call_; }
  // Returns true for a Lock or Campaign call, which may keep its slot indefinitely.
  bool is_long_lived() const { return method_->retry_policy == etcd::RetryPolicy::kWithSession; }
  // Ends the wait for a slot. `slot` is nullopt if there is none to be had.
  void OnSlot(std::optional<SessionPool::Slot> slot);

  bool has_slot() const { return slot_.has_value(); }
  // Makes the next attempt use another slot. No attempt with this one may have been executed.
  void DropSlot();

  Step Before(CallStateMachine& call) override;
  Verdict After(CallStateMachine& call, AttemptError& error) override;
  void OnSend(CallStateMachine& call) override;
  bool Observe(CallStateMachine& call, Event event) override;

 private:
  enum class Phase : uint8_t {
    kUndecided,
    kWaiting,
    kWoken,    // OnSlot() has ended the wait.
    kDecided,  // The call has a slot, or goes without one.
  };

  bool NeedsSlot() const;

  CallStateMachine& call_;
  const etcd::MethodInfo* const method_;
  SessionSource* const source_;
  Phase phase_ = Phase::kUndecided;
  std::optional<SessionPool::Slot> slot_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_STAGES_SESSION_STAGE_H_
