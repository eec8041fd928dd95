#include "balancer/proxy/hedged_relay.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "balancer/failover/call_result.h"
#include "balancer/view/saturation.h"

namespace synod::balancer {

void RepeatableCall::Begin() {
  attempts_.emplace_back(this, backend_call_);
  repeats_.OnAttemptStarted();
  if (repeats_.hedging_delay()) ScheduleAttempt(*repeats_.hedging_delay());
  GenericCall::Begin();
}

void RepeatableCall::OnRequestData(absl::string_view bytes) {
  if (is_committed_) return GenericCall::OnRequestData(bytes);
  for (Attempt& attempt : attempts_) {
    if (!attempt.is_running && &attempt.call != backend_call_) continue;
    attempt.call.request_body().Append(bytes);
    attempt.call.OnRequestBodyChanged();
  }
  const bool can_keep = UpdateBuffers() && backend_call_->request_body().buffered_bytes() <=
                                               worker_.options.replay_buffer_bytes;
  // During a backoff, flow control bounds the request.
  if (can_keep || FindLeadingAttempt() == nullptr) return;
  backend_call_->OnLimit(Limit::kRetryBuffer);
  CommitTo(/*winner=*/nullptr);
  backend_call_->request_body().StopRetaining();
}

void RepeatableCall::OnRequestEnd(HeaderList&& trailers) {
  for (Attempt& attempt : attempts_) {
    attempt.call.request_body().End(trailers);
    attempt.call.OnRequestBodyChanged();
  }
}

size_t RepeatableCall::extra_buffered_bytes() const {
  size_t bytes = 0;
  for (const Attempt& attempt : attempts_) {
    if (&attempt.call != backend_call_)
      bytes += attempt.call.request_body().allocated_bytes() +
               attempt.call.request_headers().wire_size();
  }
  return bytes;
}

void RepeatableCall::ScheduleAttempt(absl::Duration delay) {
  worker_.loop.CancelTimer(timer_);
  timer_ = worker_.loop.AddTimer(delay, [this] { StartAttempt(); });
}

void RepeatableCall::StartAttempt() {
  if (!repeats_.has_attempts_left()) return;
  const bool is_hedge = FindLeadingAttempt() != nullptr;
  // The time that an attempt waits in the balancer does not show that its backend is slow.
  if (const absl::Duration age = attempts_.back().call.time_since_admission();
      is_hedge && age < *repeats_.hedging_delay())
    return ScheduleAttempt(*repeats_.hedging_delay() - age);
  if (is_hedge && !(pool_.retry_budget.allows_retry() && pool_.hedging_budget.allows_retry()))
    return backend_call_->OnLimit(Limit::kRetryBudget);
  if (is_hedge && IsSaturated(*pool_.view)) return;
  if (is_hedge && !UpdateBuffers()) return backend_call_->OnLimit(Limit::kRetryBuffer);

  BackendCall* const call = AddBackendCall();
  call->Init(backend_call_->request_headers(), backend_call_->retry_state().rules());
  call->request_headers().SetOrAdd("grpc-previous-rpc-attempts", absl::StrCat(attempts_.size()));
  call->set_method_id(backend_call_->method_id());
  call->request_body() = backend_call_->request_body();
  call->request_body().Rewind();
  // A slow backend is still available, so a hedge starts over instead of using one with weight 0.
  const bool starts_over = is_hedge && attempts_.size() >= pool_.router.active_count();
  for (const Attempt& attempt : attempts_) {
    const Backend* const backend = attempt.call.route().backend;
    if (backend != nullptr && !(starts_over && attempt.is_running))
      call->retry_state().Avoid(*backend);
  }
  if (!is_hedge) {
    backend_call_->request_body().Discard();
    backend_call_ = call;
  }
  attempts_.emplace_back(this, call);
  repeats_.OnAttemptStarted();
  ++worker_.counters.retries_total;
  if (repeats_.hedging_delay()) ScheduleAttempt(*repeats_.hedging_delay());
  UpdateBuffers();
  call->Start();
}

void RepeatableCall::Attempt::OnRequestSent() {
  if (is_running) parent.backend_call_ = &parent.FindLeadingAttempt()->call;
  parent.UpdateBuffers();
}

void RepeatableCall::Attempt::OnResponseHeaders(HeaderList&& headers, bool end_stream) {
  if (!is_running) return call.Cancel(CallResult::kCancelled);
  const absl::StatusCode code = FindStatusCode(headers).value_or(absl::StatusCode::kOk);
  if (parent.ContinueAfterFailure(*this, code, &headers)) return;
  if (code == absl::StatusCode::kOk && parent.repeats_.hedging_delay())
    parent.pool_.hedging_budget.OnSuccess();
  parent.CommitTo(this);
  parent.OnResponseHeaders(std::move(headers), end_stream);
}

void RepeatableCall::Attempt::OnBackendDone(const CallFailure* failure) {
  if (!is_running) return;
  // `failure` is not null, because response headers would have ended the attempt first.
  const absl::StatusCode code =
      failure->reset_code ? StatusCodeOfReset(*failure->reset_code) : failure->code;
  if (failure->shedding) parent.repeats_.OnShed();
  const HeaderList reset;
  if (parent.ContinueAfterFailure(*this, code, failure->reset_code ? &reset : nullptr)) return;
  parent.CommitTo(this);
  parent.OnBackendDone(failure);
}

bool RepeatableCall::ContinueAfterFailure(Attempt& attempt, absl::StatusCode code,
                                          const HeaderList* response) {
  const MonotonicTime deadline =
      backend_call_->start_time() + backend_call_->retry_state().rules().timeout;
  const RepeatState::Verdict verdict = repeats_.OnFailure(
      {.code = code,
       .has_response = response != nullptr,
       .maybe_executed = attempt.call.may_have_executed(),
       .pushback = response != nullptr ? response->Get("grpc-retry-pushback-ms") : ""},
      deadline - worker_.loop.now(), pool_.retry_budget, worker_.random);
  if (verdict.ends_call) return false;
  if (verdict.is_throttled) backend_call_->OnLimit(Limit::kRetryBudget);

  attempt.is_running = false;
  Attempt* const other = FindLeadingAttempt();
  if (!verdict.delay && other == nullptr) return false;
  if (verdict.delay) ScheduleAttempt(*verdict.delay);
  attempt.call.Cancel(CallResult::kCancelled);
  if (other != nullptr) {
    backend_call_ = &other->call;
    attempt.call.request_body().Discard();
    UpdateBuffers();
  }
  return true;
}

RepeatableCall::Attempt* RepeatableCall::FindLeadingAttempt() {
  Attempt& leader = *std::ranges::min_element(attempts_, {}, [](const Attempt& attempt) {
    return std::pair(!attempt.is_running, attempt.call.request_body().unsent_size());
  });
  return leader.is_running ? &leader : nullptr;
}

void RepeatableCall::CommitTo(Attempt* winner) {
  if (std::exchange(is_committed_, true)) return;
  worker_.loop.CancelTimer(timer_);
  if (winner != nullptr) backend_call_ = &winner->call;
  backend_call_->set_owner(this);
  bool was_overtaken = winner != nullptr;  // True for the attempts that started before the winner.
  for (Attempt& attempt : attempts_) {
    if (&attempt == winner) was_overtaken = false;
    const bool was_running = std::exchange(attempt.is_running, false);
    if (!was_running || &attempt.call == backend_call_) continue;
    if (!was_overtaken) pool_.hedging_budget.OnFailure();
    attempt.call.Cancel(CallResult::kCancelled);
    attempt.call.request_body().Discard();
  }
}

}  // namespace synod::balancer
