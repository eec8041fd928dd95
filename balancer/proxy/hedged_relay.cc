#include "balancer/proxy/hedged_relay.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "balancer/failover/call_result.h"
#include "balancer/view/saturation.h"

namespace synod::balancer {

HedgedRelay::HedgedRelay(Call* call, const RepeatPolicy& policy, AddStages add_stages)
    : call_(*call), add_stages_(add_stages), repeats_(policy) {
  attempts_.emplace_back(this, &call_.backend());
}

void HedgedRelay::Begin() {
  repeats_.OnAttemptStarted();
  if (repeats_.hedging_delay()) ScheduleAttempt(*repeats_.hedging_delay());
  plain_.Begin();
}

void HedgedRelay::OnRequestData(absl::string_view bytes) {
  if (is_committed_) return plain_.OnRequestData(bytes);
  for (Attempt& attempt : attempts_) {
    if (!attempt.is_running && &attempt.call != &call_.backend()) continue;
    attempt.call.request_body().Append(bytes);
    attempt.call.OnRequestBodyChanged();
  }
  const bool can_keep = call_.UpdateBuffers() && call_.backend().request_body().buffered_bytes() <=
                                                     call_.worker().options.replay_buffer_bytes;
  // During a backoff, flow control bounds the request.
  if (can_keep || FindLeadingAttempt() == nullptr) return;
  call_.backend().OnLimit(Limit::kRetryBuffer);
  CommitTo(/*winner=*/nullptr);
  call_.backend().request_body().StopRetaining();
}

void HedgedRelay::OnRequestEnd(HeaderList&& trailers) {
  for (Attempt& attempt : attempts_) {
    attempt.call.request_body().End(trailers);
    attempt.call.OnRequestBodyChanged();
  }
}

size_t HedgedRelay::extra_buffered_bytes() const {
  size_t bytes = 0;
  for (const Attempt& attempt : attempts_) {
    if (&attempt.call != &call_.backend())
      bytes += attempt.call.request_body().allocated_bytes() +
               attempt.call.request_headers().wire_size();
  }
  return bytes;
}

void HedgedRelay::ScheduleAttempt(absl::Duration delay) {
  call_.worker().loop.CancelTimer(timer_);
  timer_ = call_.worker().loop.AddTimer(delay, [this] { StartAttempt(); });
}

void HedgedRelay::StartAttempt() {
  if (!repeats_.has_attempts_left()) return;
  const bool is_hedge = FindLeadingAttempt() != nullptr;
  // The time that an attempt waits in the balancer does not show that its backend is slow.
  if (const absl::Duration age = attempts_.back().call.time_since_suspension();
      is_hedge && age < *repeats_.hedging_delay())
    return ScheduleAttempt(*repeats_.hedging_delay() - age);
  if (is_hedge &&
      !(call_.pool().retry_budget.allows_retry() && call_.pool().hedging_budget.allows_retry()))
    return call_.backend().OnLimit(Limit::kRetryBudget);
  if (is_hedge && IsSaturated(*call_.pool().view)) return;
  if (is_hedge && !call_.UpdateBuffers()) return call_.backend().OnLimit(Limit::kRetryBuffer);

  BackendCall* const call = &call_.AddBackendCall();
  add_stages_(call_, *call);
  call->set_rules(call_.backend().retry_state().rules());
  call->request_headers() = call_.backend().request_headers();
  call->request_headers().SetOrAdd("grpc-previous-rpc-attempts", absl::StrCat(attempts_.size()));
  call->request_body() = call_.backend().request_body();
  call->request_body().Rewind();
  // A slow backend is still available, so a hedge starts over instead of using one with weight 0.
  const bool starts_over = is_hedge && attempts_.size() >= call_.pool().router.active_count();
  for (const Attempt& attempt : attempts_) {
    const Backend* const backend = attempt.call.route().backend;
    if (backend != nullptr && !(starts_over && attempt.is_running))
      call->retry_state().Avoid(*backend);
  }
  if (!is_hedge) {
    call_.backend().request_body().Discard();
    call_.set_backend(*call);
  }
  attempts_.emplace_back(this, call);
  repeats_.OnAttemptStarted();
  ++call_.worker().counters.retries_total;
  if (repeats_.hedging_delay()) ScheduleAttempt(*repeats_.hedging_delay());
  call_.UpdateBuffers();
  call->Start();
}

bool HedgedRelay::Attempt::CanRetry() const {
  return has_won() ? relay.plain_.CanRetry() : is_running && call.request_body().can_rewind();
}

void HedgedRelay::Attempt::OnRequestSent() {
  if (is_running) relay.call_.set_backend(relay.FindLeadingAttempt()->call);
  relay.call_.UpdateBuffers();
}

void HedgedRelay::Attempt::OnResponseHeaders(HeaderList&& headers, bool end_stream) {
  if (has_won()) return relay.plain_.OnResponseHeaders(std::move(headers), end_stream);
  if (!is_running) return call.Cancel(CallResult::kCancelled);
  const absl::StatusCode code = FindStatusCode(headers).value_or(absl::StatusCode::kOk);
  if (relay.ContinueAfterFailure(*this, code, &headers)) return;
  if (code == absl::StatusCode::kOk && relay.repeats_.hedging_delay())
    relay.call_.pool().hedging_budget.OnSuccess();
  relay.CommitTo(this);
  relay.plain_.OnResponseHeaders(std::move(headers), end_stream);
}

void HedgedRelay::Attempt::OnResponseData(absl::string_view bytes) {
  if (has_won()) relay.plain_.OnResponseData(bytes);
}

void HedgedRelay::Attempt::OnResponseEnd(HeaderList&& trailers) {
  if (has_won()) relay.plain_.OnResponseEnd(std::move(trailers));
}

void HedgedRelay::Attempt::OnBackendDone(const CallFailure* failure) {
  if (has_won()) return relay.plain_.OnBackendDone(failure);
  if (!is_running) return;
  // `failure` is not null, because response headers would have ended the attempt first.
  const absl::StatusCode code =
      failure->reset_code ? StatusCodeOfReset(*failure->reset_code) : failure->code;
  if (failure->shedding) relay.repeats_.OnShed();
  const HeaderList reset;
  if (relay.ContinueAfterFailure(*this, code, failure->reset_code ? &reset : nullptr)) return;
  relay.CommitTo(this);
  relay.plain_.OnBackendDone(failure);
}

bool HedgedRelay::ContinueAfterFailure(Attempt& attempt, absl::StatusCode code,
                                       const HeaderList* response) {
  const MonotonicTime deadline =
      call_.backend().start_time() + call_.backend().retry_state().rules().timeout;
  const RepeatState::Verdict verdict = repeats_.OnFailure(
      {.code = code,
       .has_response = response != nullptr,
       .maybe_executed = attempt.call.may_have_executed(),
       .pushback = response != nullptr ? response->Get("grpc-retry-pushback-ms") : ""},
      deadline - call_.worker().loop.now(), call_.pool().retry_budget, call_.worker().random);
  if (verdict.ends_call) return false;
  if (verdict.is_throttled) call_.backend().OnLimit(Limit::kRetryBudget);

  attempt.is_running = false;
  Attempt* const other = FindLeadingAttempt();
  if (!verdict.delay && other == nullptr) return false;
  if (verdict.delay) ScheduleAttempt(*verdict.delay);
  attempt.call.Cancel(CallResult::kCancelled);
  if (other != nullptr) {
    call_.set_backend(other->call);
    attempt.call.request_body().Discard();
    call_.UpdateBuffers();
  }
  return true;
}

HedgedRelay::Attempt* HedgedRelay::FindLeadingAttempt() {
  Attempt& leader = *std::ranges::min_element(attempts_, {}, [](const Attempt& attempt) {
    return std::pair(!attempt.is_running, attempt.call.request_body().unsent_size());
  });
  return leader.is_running ? &leader : nullptr;
}

void HedgedRelay::CommitTo(Attempt* winner) {
  if (std::exchange(is_committed_, true)) return;
  call_.worker().loop.CancelTimer(timer_);
  if (winner != nullptr) call_.set_backend(winner->call);
  bool was_overtaken = winner != nullptr;  // True for the attempts that started before the winner.
  for (Attempt& attempt : attempts_) {
    if (&attempt == winner) was_overtaken = false;
    const bool was_running = std::exchange(attempt.is_running, false);
    if (!was_running || &attempt.call == &call_.backend()) continue;
    if (!was_overtaken) call_.pool().hedging_budget.OnFailure();
    attempt.call.Cancel(CallResult::kCancelled);
    attempt.call.request_body().Discard();
  }
}

}  // namespace synod::balancer
