#include "balancer/cluster/stages/session_stage.h"

#include <utility>

#include "balancer/cluster/stages/method_rules.h"
#include "balancer/failover/call_state_machine.h"
#include "common/base/check.h"
#include "common/etcd/metadata.h"

namespace synod::balancer {

// A call needs no slot if it is never retried, or is safe to retry without one. A write with the
// client's own request ID is already deduplicated, even across balancers.
bool SessionStage::NeedsSlot() const {
  using enum etcd::RetryPolicy;
  return source_ != nullptr && method_->retry_policy != kAlways &&
         method_->retry_policy != kNever &&
         call_.retry_state().rules().max_wait != absl::ZeroDuration() &&
         !HasRequestId(call_.request_headers());
}

Step SessionStage::Before(CallStateMachine& call) {
  // etcd has no sessions, but the call may come to need one when it moves to Synod.
  if (phase_ == Phase::kDecided || call.context().view->generic) return Step::Continue();

  if (phase_ == Phase::kWaiting) {
    source_->Cancel(*this);
    phase_ = Phase::kUndecided;
    call.OnLimit(Limit::kRetryWait);
    return Step::Fail(call.ExplainTimeout("timed out waiting for a session"));
  }
  // The key may have moved to another shard during the wait.
  if (std::exchange(phase_, Phase::kDecided) == Phase::kWoken) return Step::Restart();
  if (!NeedsSlot()) return Step::Continue();

  // A slot is usually available at once.
  phase_ = Phase::kWaiting;
  source_->Acquire(*this);
  if (phase_ == Phase::kWaiting) return Step::Wait(call.retry_state().wait_deadline() - call.Now());
  phase_ = Phase::kDecided;
  return Step::Continue();
}

void SessionStage::OnSlot(std::optional<SessionPool::Slot> slot) {
  SYNOD_CHECK(phase_ == Phase::kWaiting && !slot_);
  phase_ = Phase::kWoken;
  call_.retry_state().set_idempotent(slot.has_value());
  if (slot) {
    slot_.emplace(*std::move(slot));
  } else {
    ++call_.context().counters.unprotected_writes_total;
  }
  call_.Resume();
}

void SessionStage::OnSend(CallStateMachine& call) {
  if (!slot_) return;
  // Every attempt of a Lock or Campaign call must be executed, because its node has to wait. It
  // therefore gets a new sequence number.
  if (call.attempt_count() > 1 && is_long_lived()) slot_->Supersede();
  call.request_headers().SetOrAdd(etcd::kSessionKey, etcd::FormatSessionWrite(slot_->Id()),
                                  /*never_index=*/true);
}

// Repeats the write in another session, unless it may have been executed in the evicted one.
Verdict SessionStage::After(CallStateMachine& call, AttemptError& error) {
  if (!slot_ || !error.outcome || error.outcome->reason != rpc::Reason::kNoSession)
    return Verdict::Accept();

  slot_->MarkExpired();
  DropSlot();
  source_->OnSessionExpired(*this);
  const bool may_repeat = call.CanRetry() && call.retry_state().OnSessionExpired();
  return (may_repeat
              ? Verdict::Retry()
              : Verdict::Fail({.reason = "the cluster has evicted the session of this write"}))
      .AsInstruction(CallResult::kClientError);
}

void SessionStage::DropSlot() {
  if (!slot_) return;
  slot_.reset();
  phase_ = Phase::kUndecided;
  call_.request_headers().RemoveIf(
      [](absl::string_view name) { return name == etcd::kSessionKey; });
}

bool SessionStage::Observe(CallStateMachine& /*call*/, Event event) {
  if (event == Event::kWaitCanceled) {
    source_->Cancel(*this);
    phase_ = Phase::kUndecided;
  }
  // A client that is slow to read its response must not occupy a slot.
  if (event == Event::kFinished) slot_.reset();
  return false;
}

}  // namespace synod::balancer
