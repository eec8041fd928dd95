// The backend side of a call: a sequence of attempts, each of which is a stream to a backend.
//
// RetryState (policies/retry.h) decides whether a failed attempt is retried at once, retried after
// a wait, or reported. The decision depends on how the stream ended and on whether the backend
// executed the call, which the backend reports in the outcome header (common/etcd/outcome.h). An
// attempt is also abandoned if a new view shows that its backend is no longer usable.
//
// Not thread-safe. Each call belongs to one worker.
#ifndef SYNOD_BALANCER_PROXY_BACKEND_CALL_H_
#define SYNOD_BALANCER_PROXY_BACKEND_CALL_H_

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "balancer/policies/retry.h"
#include "balancer/policies/router.h"
#include "balancer/proxy/backend_pool.h"
#include "balancer/view/backend_stats.h"
#include "common/etcd/methods.h"
#include "common/http/http2_session.h"
#include "common/http/http2_stream.h"
#include "common/net/event_loop.h"

namespace synod::balancer {

struct Worker;

// Why a call ended without a complete response from a backend.
struct CallFailure {
  absl::StatusCode code = absl::StatusCode::kUnavailable;
  std::string reason = {};
  absl::string_view advice = {};  // A string literal. If empty, the default advice applies.
  bool is_missing_quorum = false;
  // From a BackendCall: the code with which the backend reset the stream, if it did. To
  // Call::Fail(): the code with which to reset the backend stream, if not CANCEL.
  std::optional<uint32_t> reset_code = {};
};

class BackendCall final : private Http2Stream, private BackendPool::Waiter {
 public:
  class Owner {
   public:
    virtual ~Owner() = default;

    // Returns true if the request can be sent again and the client can accept another response.
    virtual bool CanRetry() const = 0;
    // Called when an attempt has been abandoned and another will follow. The owner must restore
    // request_body() and discard any response that it is holding.
    virtual void PrepareRetry() = 0;
    // Called when part of request_body() has been sent.
    virtual void OnRequestSent() {}

    // These methods deliver the response of the current attempt. The owner may call Cancel() and
    // Start() from them.
    virtual void OnResponseHeaders(HeaderList&& headers, bool end_stream) = 0;
    virtual void OnResponseData(absl::string_view bytes) = 0;
    virtual void OnResponseEnd(HeaderList&& trailers) = 0;

    // Called when the call is over. `failure` is null if the response was complete. May delete the
    // BackendCall.
    virtual void OnBackendDone(const CallFailure* failure) = 0;
  };

  // `client` is null for a call that the balancer makes itself. `method` is null if the method is
  // unknown. All arguments must outlive the call.
  BackendCall(Worker* worker, const ServerConnection* client, const etcd::MethodInfo* method,
              Owner* owner);
  ~BackendCall() override;

  // Must be called once, before Start(). The timeouts in `rules` begin now.
  void Init(HeaderList headers, const RetryRules& rules);

  // Starts an attempt. May call OnBackendDone() before returning.
  void Start();
  // Makes the call fail unless Start() is called before the time for waiting runs out.
  void AwaitStart();
  // Ends the current attempt or wait without notifying the owner. `reset_code` is sent to the
  // backend. CANCEL tells a node that the client is gone, and NO_ERROR that it may try again.
  void Cancel(CallResult result, uint32_t reset_code = NGHTTP2_CANCEL);

  HeaderList& request_headers() { return headers_; }
  const HeaderList& request_headers() const { return headers_; }
  OutgoingBody& request_body() { return body; }
  const OutgoingBody& request_body() const { return body; }
  // Must be called after request_body() has grown or ended.
  void OnRequestBodyChanged();

  // Lets the backend send more of the response. `unread_bytes` is the amount that the client has
  // yet to read, which keeps occupying the flow-control window.
  void ReleaseResponseWindow(size_t unread_bytes);

  // These methods only schedule work. `before` is the view before a backend became ready. The call
  // is routed again at a random time, and it moves if the policy picks such a backend.
  void OnViewChanged();
  void ScheduleRebalance(const std::shared_ptr<const View>& before);
  void EnableRebalancing() { is_rebalanced_ = true; }

  RetryState& retry_state() { return retry_state_; }
  const RetryState& retry_state() const { return retry_state_; }
  const Route& route() const { return route_; }  // Route of the latest attempt.
  absl::Duration start_time() const { return start_time_; }
  uint64_t attempt_count() const { return attempt_count_; }
  bool is_open() const { return state_ == State::kOpen; }
  bool may_have_executed() const { return retry_state_.maybe_executed() || is_open(); }
  // Returns true if the client's timeout has probably expired.
  bool IsPastDeadline() const;

 private:
  enum class State : uint8_t { kIdle, kAwaitingStart, kWaiting, kConnecting, kOpen };
  enum class Response : uint8_t { kNone, kStarted, kStartedWithError, kComplete };

  // BackendPool::Waiter implementation.
  void OnConnection(ClientConnection* connection) override;
  void OnNoConnection(bool unreachable, absl::string_view reason) override;
  bool HasTriedAllBackends() const override { return retry_state_.has_tried_all_backends(); }
  ClientConnection* backend_connection() const override { return connection_; }
  void Preempt() override;

  // Http2Stream implementation.
  void OnHeaders(HeaderList&& headers, bool end_stream) override;
  void OnData(absl::string_view bytes) override;
  void OnEnd(HeaderList&& trailers) override;
  void OnHeadersTooLarge() override;
  void OnSent(size_t) override { owner_.OnRequestSent(); }
  void OnSendComplete() override {}
  void OnClose(const StreamEnd& end) override;

  void StartAttempt(Route route);
  void StartLatencyTimer();
  // Handles the headers or trailers that carry the status. Returns true if the attempt failed and
  // the owner must not see the response.
  bool InterceptFailure(HeaderList& response, CallResult result);
  RetryState::Verdict Decide(FailedAttempt attempt);
  void Proceed(RetryState::Verdict verdict, const FailedAttempt& attempt, std::string reason);
  void ResetLimitsIfStreamWasHealthy();
  void Wait();
  void OnTimer();
  void MoveOrRebalance();
  void SetTimer(absl::Duration delay);
  void CancelTimer();
  bool IsQuorumMissing() const;
  void FailAfterRetries(const std::string& reason);
  void Fail(const CallFailure& failure);
  absl::string_view hash_key() const;
  BackendPool::TrafficClass traffic_class() const;

  Worker& worker_;
  Owner& owner_;
  const ServerConnection* const client_;
  const etcd::MethodInfo* const method_;
  const absl::Duration start_time_;
  size_t index_;  // Position in Worker::backend_calls.
  HeaderList headers_;
  RetryState retry_state_;
  uint64_t attempt_count_ = 0;
  std::string last_failure_;
  State state_ = State::kIdle;
  std::optional<EventLoop::TimerId> timer_;
  bool is_rebalanced_ = false;
  std::shared_ptr<const View> view_before_rebalance_;  // Set while a rebalance is scheduled.

  // The current attempt.
  Route route_;
  ActiveCall stats_;
  ClientConnection* connection_ = nullptr;
  absl::Duration attempt_start_time_;
  Response response_ = Response::kNone;
  size_t unreleased_bytes_ = 0;  // Response bytes that occupy the flow-control window.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_BACKEND_CALL_H_
