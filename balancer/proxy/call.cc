#include "balancer/proxy/call.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "balancer/proxy/call_result.h"
#include "common/grpc/gateway_text.h"
#include "common/grpc/grpc_text.h"

namespace synod::balancer {
namespace {

// Of answers that the clients of one worker do not read, before they are given less time for it.
constexpr size_t kCrowdedBytes = 32 << 20;
constexpr absl::Duration kCrowdedLimit = absl::Seconds(1);

}  // namespace

Call::Call(Worker* worker, ServerConnection* client)
    : Waiter(client),
      worker_(worker),
      connection_(client),
      client_(&client->session()),
      arrived_(worker->loop.now()) {
  ++worker_->counters.total;
  ++worker_->counters.open;
}

Call::~Call() {
  // The client's clock and this one differ a little.
  const bool overdue = worker_->loop.now() - arrived_ >= timeout_ * 0.9;
  AbandonBackend(overdue ? CallResult::kOverdue : CallResult::kGivenUp);
  worker_->unread -= unread_;
  --worker_->counters.open;
}

void Call::Abort(absl::string_view reason) {
  if (client_closed_) return connection_->End(this);  // deletes the call
  Fail(absl::StatusCode::kUnavailable, reason);
}

// A backend has no reason to read for long what it has answered, and a client none to leave an
// answer unread: each call holds little, but a client may have a thousand.
void Call::CheckStall(absl::Duration limit) {
  const absl::Duration now = worker_->loop.now();
  if (client_closed_) {
    if (now - arrived_ >= limit) connection_->End(this);
    return;
  }
  const bool crowded = worker_->unread > kCrowdedBytes;
  if (unread_ == 0 || now - read_at_ < (crowded ? std::min(limit, kCrowdedLimit) : limit)) return;
  client_->Reset(&client_end_, NGHTTP2_ENHANCE_YOUR_CALM);
}

void Call::StartAttempt() {
  ++attempts_;
  const absl::Duration now = worker_->loop.now();
  Attempt attempt{.path = request_headers_.Get(":path"), .tried_addresses = tried_};
  route_ = worker_->router.Pick(attempt, now);
  if (route_.backend == nullptr && !tried_.empty()) {
    // Everyone was asked once. A backend that only closed one connection may serve on the next.
    asked_all_ = true;
    tried_.clear();
    attempt.tried_addresses.clear();
    route_ = worker_->router.Pick(attempt, now);
  }
  if (route_.backend == nullptr) {
    return Reply(
        absl::StatusCode::kUnavailable,
        Explain(last_failure_.empty() ? route_.error
                                      : absl::StrCat(route_.error, "; before: ", last_failure_)));
  }
  // Kept alive by the view, whose references only this worker counts.
  active_ = ActiveCall({route_.view, route_.backend->stats.get()}, route_.method_class, now);
  waiting_ = true;
  worker_->pool.Request(route_.backend->address, lane(), this);
}

void Call::OnConnection(ClientConnection* connection) {
  waiting_ = false;
  const absl::Duration elapsed = worker_->loop.now() - arrived_;
  if (timeout_ != absl::InfiniteDuration() && elapsed > absl::ZeroDuration()) {
    if (elapsed >= timeout_) {
      AbandonBackend(CallResult::kCancelled);
      return Reply(absl::StatusCode::kDeadlineExceeded,
                   Explain(absl::StrCat("the call's time was over before backend ",
                                        route_.backend->NameAndAddress(), " could be reached")));
    }
    request_headers_.Set("grpc-timeout", FormatGrpcTimeout(timeout_ - elapsed));
  }
  backend_ = connection;
  attempt_began_ = worker_->loop.now();
  attempt_sent_ = 0;
  attempt_open_ = connection->Submit(request_headers_, &backend_end_);
  if (!attempt_open_) {
    Leave();
    active_.Finish(CallResult::kCancelled, worker_->loop.now());
    AttemptFailed({.unprocessed = true}, absl::StrCat("backend ", route_.backend->NameAndAddress(),
                                                      " takes no more streams"));
  }
}

void Call::OnNoConnection(bool failed, absl::string_view reason) {
  waiting_ = false;
  active_.Finish(failed ? CallResult::kFailed : CallResult::kCancelled, worker_->loop.now());
  AttemptFailed({.unprocessed = true},
                absl::StrCat(failed ? "cannot reach backend " : "backend ",
                             route_.backend->NameAndAddress(), ": ", reason));
}

void Call::Yield() {
  ++worker_->counters.yields_total;
  if (worker_->options.log != nullptr) {
    worker_->options.log->Warn("all streams to a backend are in use; a call gives way")
        .With("backend", route_.backend->address)
        .With("client", connection_->host());
  }
  if (client_closed_) return connection_->End(this);  // deletes the call
  if (response_done_) {
    AbandonBackend(CallResult::kCancelled);
    return EndRequest();
  }
  Fail(absl::StatusCode::kUnavailable,
       absl::StrCat("all streams to backend ", route_.backend->NameAndAddress(),
                    " are in use and this client holds the most, so the call gave way to "
                    "another client's"));
}

bool Call::TryElsewhere(const HeaderList& answer) {
  const absl::Duration now = worker_->loop.now();
  const bool in_time = now - arrived_ < timeout_ / 2;
  if (answer.Get("grpc-status") != "14" || !in_time) return false;
  if (ResultOf(answer, /*http_failed=*/false) != CallResult::kFailed) return false;
  const std::string why = absl::StrCat("backend ", route_.backend->NameAndAddress(),
                                       " answered: ", answer.Get("grpc-message"));
  const FailedAttempt failed = Judged({});
  if (!MayReplay(failed, worker_->retry_budget)) return false;
  AbandonBackend(CallResult::kFailed);
  Replay(failed, why);
  return true;
}

FailedAttempt Call::Judged(FailedAttempt failed) const {
  failed.idempotent = idempotent_ && !route_.view->generic;
  failed.repeatable = backend_end_.body.whole() && !client_->closed();
  failed.attempts = attempts_;
  failed.backends = route_.view->backends.size();
  return failed;
}

void Call::AttemptFailed(FailedAttempt failed, const std::string& why) {
  failed = Judged(failed);
  maybe_executed_ = maybe_executed_ || !failed.unprocessed;
  if (!MayReplay(failed, worker_->retry_budget)) {
    const bool suspect = IsIdempotent(request_headers_.Get(":path")) && failed.idempotent &&
                         !failed.unprocessed && failed.at_dead >= kMayHaveKilled;
    if (!suspect) return Reply(absl::StatusCode::kUnavailable, Explain(why));
    return Reply(
        absl::StatusCode::kAborted,
        Explain(
            absl::StrCat(why, " after ",
                         absl::FormatDuration(absl::Trunc(failed.at_dead, absl::Milliseconds(1))),
                         " of work on this read, which may have been the reason, so "
                         "that no other backend is asked"),
            "read less at a time, in pages"));
  }
  Replay(failed, why);
}

void Call::Replay(const FailedAttempt& failed, const std::string& why) {
  ++(failed.unprocessed ? worker_->counters.replays_total : worker_->counters.retries_total);
  backend_end_.body.Rewind();
  tried_.push_back(route_.backend->address);
  last_failure_ = why;
  StartAttempt();
}

BackendPool::Lane Call::lane() const {
  const bool long_lived =
      route_.method_class == MethodClass::kStream || route_.method_class == MethodClass::kMember;
  return long_lived ? BackendPool::Lane::kStreams : BackendPool::Lane::kCalls;
}

std::string Call::Explain(absl::string_view reason, absl::string_view advice) const {
  const bool maybe = maybe_executed_ || attempt_open_;
  if (advice.empty()) {
    const bool again =
        (!maybe && !responding_) || idempotent_ || route_.method_class == MethodClass::kStream;
    advice = again ? "call again" : "read back before writing again";
  }
  return absl::StrCat("synod-balancer: ", reason,
                      responding_ ? "; the call was executed, at least in part: "
                      : maybe     ? "; the call may or may not have been executed: "
                                  : "; the call was not executed: ",
                      advice);
}

void Call::AbandonBackend(CallResult result) {
  active_.Finish(result, worker_->loop.now());
  Leave();
  if (waiting_) {
    waiting_ = false;
    worker_->pool.Cancel(route_.backend->address, lane(), this);
  }
  if (attempt_open_) {
    attempt_open_ = false;
    backend_->session().Reset(&backend_end_, NGHTTP2_CANCEL);
    backend_->session().Detach(&backend_end_);
  }
}

void Call::Commit() {
  responding_ = true;
  request_headers_.Clear();
  backend_end_.body.StopKeeping();
  tried_.clear();
}

void Call::EndResponse(const HeaderList& last) {
  response_done_ = true;
  const CallResult result = ResultOf(last, http_failed_);
  if (result == CallResult::kAnswered) worker_->retry_budget.OnSuccess();
  active_.Finish(result, worker_->loop.now());
}

void Call::Fail(absl::StatusCode code, absl::string_view reason, absl::string_view advice) {
  if (response_done_) return;
  const std::string message = Explain(reason, advice);
  AbandonBackend(CallResult::kCancelled);
  if (!responding_) return Reply(code, message);
  request_dropped_ = true;
  DropRequest();
  response_done_ = true;
  if (!grpc_) return client_->Reset(&client_end_, NGHTTP2_INTERNAL_ERROR);
  HeaderList trailers;
  trailers.Add("grpc-status", absl::StrCat(static_cast<int>(code)));
  trailers.Add("grpc-message", PercentEncode(message));
  client_end_.body.End(std::move(trailers));
  client_->Resume(&client_end_);
}

void Call::Reply(absl::StatusCode code, absl::string_view message) {
  ++worker_->counters.refusals_total;
  responding_ = true;
  response_done_ = true;
  request_dropped_ = true;
  backend_end_.body.Discard();
  DropRequest();
  HeaderList headers;
  if (grpc_) {
    headers.Add(":status", "200");
    headers.Add("content-type", "application/grpc");
    headers.Add("grpc-status", absl::StrCat(static_cast<int>(code)));
    headers.Add("grpc-message", PercentEncode(message));
  } else {
    headers.Add(":status", absl::StrCat(HttpStatusFor(code)));
    headers.Add("content-type", "application/json");
    client_end_.body.Append(GatewayError({code, message}));
  }
  client_end_.body.End(HeaderList());
  client_->SubmitResponse(headers, &client_end_);
}

void Call::EndRequest() {
  request_dropped_ = true;
  backend_end_.body.Discard();
  DropRequest();
  if (response_sent_) client_end_.OnSendComplete();
}

void Call::DropRequest() {
  const size_t held = std::exchange(request_held_, 0);
  client_->Release(&client_end_, held);
}

}  // namespace synod::balancer
