#include "balancer/failover/route_stage.h"

#include <string>
#include <utility>

#include "absl/strings/str_cat.h"
#include "balancer/failover/call_state_machine.h"
#include "common/base/escaping.h"
#include "common/etcd/metadata.h"

namespace synod::balancer {
namespace {

std::string DescribeError(const CallStateMachine& call, const AttemptError& error) {
  if (error.response == nullptr) return error.reason;
  return absl::StrCat("backend ", call.route().backend->NameAndAddress(),
                      " responded: ", PercentDecode(error.response->Get("grpc-message")));
}

// Decides what the client receives if no attempt follows `error`.
Verdict GiveUp(const CallStateMachine& call, const AttemptError& error) {
  if (error.reset_code) return Verdict::Fail({.reset_code = error.reset_code});
  std::optional<CallFailure> outage = call.FindOutage();
  if (error.response == nullptr)
    return Verdict::Fail(std::move(outage).value_or(CallFailure{.reason = error.reason}));

  // An outage of the pool explains more than the backend's error. An internal error has another
  // cause, so it is passed on.
  const bool is_internal = error.retryable->remedy == FailedAttempt::Remedy::kOtherBackend;
  if (outage && !is_internal && call.CanRetry()) return Verdict::Fail(*std::move(outage));
  return Verdict::Accept();
}

CallFailure SuspectedCrashFailure(const std::string& reason, absl::Duration work_time) {
  return {
      .code = absl::StatusCode::kAborted,
      .reason = absl::StrCat(
          reason, " after ", absl::FormatDuration(absl::Trunc(work_time, absl::Milliseconds(1))),
          " of work on this read; it may have caused the failure and was not retried"),
      .advice = "paginate the read"};
}

}  // namespace

Step RouteStage::Before(CallStateMachine& call) {
  call.set_route(call.retry_state().Pick(call.context().router, call.request_headers().Get(":path"),
                                         call.Now(), call.hash_key(), call.method_id()));
  return Step::Continue();
}

// With these values, the winner can make its writes depend on still being the winner.
void RouteStage::OnSend(CallStateMachine& call) {
  const std::optional<Ownership>& ownership = call.route().view->ownership;
  if (!ownership || !ownership->is_elected) return;
  HeaderList& headers = call.request_headers();
  headers.SetOrAdd(etcd::kElectionKeyKey, PercentEncode(ownership->election_key));
  headers.SetOrAdd(etcd::kElectionRevisionKey, absl::StrCat(ownership->election_revision));
}

Verdict RouteStage::After(CallStateMachine& call, AttemptError& error) {
  if (!error.retryable) return Verdict::Accept();
  FailedAttempt& attempt = *error.retryable;
  attempt.request_buffered = attempt.request_buffered && call.CanRetry();

  RetryState& retries = call.retry_state();
  CallContext& context = call.context();
  const bool was_throttled = retries.was_throttled();
  const RetryState::Verdict verdict =
      retries.OnFailure(attempt, call.route(), context.retry_budget, call.Now());
  if (retries.was_throttled() != was_throttled) call.OnLimit(Limit::kRetryBudget);

  if (verdict == RetryState::Verdict::kFail) return GiveUp(call, error);
  if (verdict == RetryState::Verdict::kSuspectedCrash) {
    call.OnLimit(Limit::kSuspectedCrash);
    return Verdict::Fail(
        SuspectedCrashFailure(DescribeError(call, error), attempt.time_until_close));
  }

  const bool is_transparent = attempt.kind == FailedAttempt::Kind::kUnprocessed;
  ++(is_transparent ? context.counters.replays_total : context.counters.retries_total);
  call.set_last_failure(DescribeError(call, error));
  return verdict == RetryState::Verdict::kRetry ? Verdict::Retry() : Verdict::RetryLater();
}

}  // namespace synod::balancer
