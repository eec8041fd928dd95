// The client side of a proxied call. This base class handles the client's stream: flow control,
// memory accounting, the timeout, and the errors that the balancer itself generates. A BackendCall
// handles the attempts on the backends. A subclass moves the data between the two:
//
//   GenericCall         Forwards the bytes of a method that the balancer does not know.
//     RepeatableCall    Adds the retry or hedging policy of its route.
//   ClusterCall         A call of a known method to a Synod cluster.
//     ForwardedCall     Forwards bytes, and can be retried unless the client would notice.
//     ResumableCall     Forwards messages, and can continue on another node at any time.
//       WatchCall       Can use several shards at once.
//
// Not thread-safe. Each call belongs to one worker.
#ifndef SYNOD_BALANCER_PROXY_CALL_H_
#define SYNOD_BALANCER_PROXY_CALL_H_

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "balancer/failover/message_counter.h"
#include "balancer/proxy/backend_call.h"
#include "balancer/proxy/client_state.h"
#include "balancer/proxy/worker.h"
#include "common/base/monotonic_time.h"
#include "common/etcd/methods.h"
#include "common/http/http2_stream.h"
#include "common/http/server/server_connection.h"
#include "common/limits/memory_budget.h"

namespace synod::balancer {

class Call : public Exchange, protected BackendCall::Owner, private Http2Stream {
 public:
  struct Args {
    PoolContext& pool;
    ServerConnection* client;
    const etcd::MethodInfo* method;  // Null if the method is unknown.
    bool is_grpc;  // The client expects errors as a gRPC status rather than an HTTP status.
    std::shared_ptr<const RouteRule> rule;  // Keeps its table alive.
    RouteLimits limits = {};
    HttpSession* session = nullptr;  // Carries the stream instead of the client's connection.
  };
  explicit Call(const Args& args);
  ~Call() override;

  Http2Stream* stream() final { return this; }
  void Abort(absl::string_view reason) final;
  void CheckStall(absl::Duration stall_timeout) final;
  bool IsEvictable() const final { return worker_.options.has_evictable_calls; }

 protected:
  // Fails the call if the balancer does not forward its method.
  virtual void CheckMethod() {}
  // Called once the request headers are in `backend_call_`. Must eventually start `backend_call_`.
  virtual void Begin() = 0;
  virtual void OnRequestData(absl::string_view bytes) = 0;
  virtual void OnRequestEnd(HeaderList&& trailers) = 0;
  // Returns the size of any buffers besides the request body and the response body.
  virtual size_t extra_buffered_bytes() const { return 0; }
  // Called when the response is complete, whether it came from a backend or from the balancer.
  virtual void OnFinished() {}
  // Returns true if the call may last indefinitely.
  virtual bool is_endless() const { return false; }
  // Returns true if the client may repeat the call even if it was executed.
  virtual bool IsSafeToRepeat() const { return false; }
  // May change an error of the balancer before the client receives it.
  virtual void AdjustFailure(CallFailure& /*failure*/) const {}
  // Lets the backend send more. Returns the response bytes that occupy its flow-control window.
  virtual size_t UpdateResponseWindow();
  void FreeResponseWindow() { response_window_.reset(); }

  void OnBackendDone(const CallFailure* failure) final;

  // Passes the next bytes of the request to `backend_call_` unchanged. Keeps them for a retry while
  // the limits allow it, or regardless of them if `must_keep` returns true.
  void ForwardRequestData(absl::string_view bytes, absl::FunctionRef<bool()> must_keep);
  void ForwardRequestEnd(HeaderList&& trailers);

  // Data may be added to response_body() before StartResponse(), and is held until then.
  OutgoingBody& response_body() { return body; }
  void StartResponse(const HeaderList& headers, bool end_stream);
  void EndResponse(HeaderList trailers);
  // Sends the data that has been added to response_body(), unless the response is being held.
  void OnResponseBodyChanged();
  // Counts the messages in the next bytes of the response. For an unknown method, the count is the
  // only way to distinguish a stream from a unary call. Fails the call and returns false if a
  // message exceeds the route's limit.
  bool CountResponseMessages(absl::string_view bytes);

  // Charges the current size of the buffers to the memory limits, and returns flow-control credit
  // for the bytes that have been forwarded. Until then, a change to a buffer has neither effect.
  // Returns false if the retry memory is exhausted, so that the call must stop keeping data for a
  // retry.
  bool UpdateBuffers();

  // Returns another BackendCall that lives as long as this call. It may become `backend_call_`.
  BackendCall* AddBackendCall();

  // Fails the call with an error generated by the balancer. If no response headers have been sent,
  // the client gets an error response. Otherwise, a gRPC call ends with error trailers, and a
  // non-gRPC call has its stream reset.
  void Fail(CallFailure failure);

  // Returns true if no response data is queued for the client and none has been sent recently. Only
  // then may a response that has begun move to another node, because the replay there can fail.
  bool IsStarved() const;

  bool may_have_executed() const {
    return backend_call_->may_have_executed() || response_started() || !more_backend_calls_.empty();
  }
  bool request_ended() const { return request_end_time_.has_value(); }
  bool response_started() const { return phase_ != Phase::kAwaitingResponse; }
  bool is_response_complete() const { return phase_ >= Phase::kComplete; }
  bool is_client_connected() const { return !client_session_->closed(); }

  // The environment of the call, which is fixed at construction.
  PoolContext& pool_;  // In a sharded cluster, the root. See also BackendCall::pool().
  ProxyWorker& worker_;
  ClientState& client_state_;
  const etcd::MethodInfo* const method_;  // Null in a GenericCall.

  // Whether the method's duration measures how fast it was served. If unset, that is inferred from
  // the response.
  std::optional<bool> is_timed_method_;

  // The call that has the request and supplies the response. Never null. See AddBackendCall().
  BackendCall* backend_call_ = &first_backend_call_;

 private:
  // kComplete: the whole response is in `body`. kSent: the whole response has been sent.
  enum class Phase : uint8_t { kAwaitingResponse, kResponding, kComplete, kSent };

  // Http2Stream implementation for the client's stream.
  void OnHeaders(HeaderList&& headers, bool end_stream) final;
  void OnData(absl::string_view bytes) final;
  void OnEnd(HeaderList&& trailers) final;
  void OnHeadersTooLarge() final;
  void OnSent(size_t bytes) final;
  void OnSendCredit() final { UpdateBuffers(); }
  void OnSendComplete() final;
  void OnClose(const StreamEnd& end) final;

  void OnRequestSent() final { UpdateBuffers(); }

  // Adds the status of `failure` to `headers`, and returns the error message.
  std::string AddErrorHeaders(const CallFailure& failure, HeaderList& headers) const;
  // Returns false if it has failed the call.
  bool CheckRequest(const HeaderList& headers);
  bool CheckTimeout(const HeaderList& headers);
  bool CheckRate();
  // Marks a call that the balancer may repeat. Returns false if it has failed the call.
  bool CheckForLoop(HeaderList& headers);
  void ApplyRouteTimeout(HeaderList& headers);
  void OnRouteTimeout();
  void FailOversizedMessage(absl::string_view key, uint32_t max_bytes);
  void LogShedding();
  RouteStats& StatsOf(const RouteRule& rule) const;
  void RecordRouteResult(absl::StatusCode code);
  void UpdateRequestWindow();
  void DiscardRemainingRequest();
  void ReleaseRequestWindow(size_t unsent_bytes);
  void ResetStream(uint32_t reset_code);
  // Records the status that the client sees. Every call passes through this method, and only the
  // first status counts.
  void RecordCompletion(absl::StatusCode code);
  // Returns true if the duration of the call measures how fast the call was served.
  bool IsTimed(absl::StatusCode code) const;
  void WriteAccessLog();
  void End();  // Deletes the call.

  // What the access log needs. The line is written when all attempts have ended.
  struct LogState {
    std::vector<AttemptRecord> attempts;
    std::string error;
    absl::StatusCode code = absl::StatusCode::kOk;
    MonotonicTime end_time;
    absl::Duration latency;
  };
  std::unique_ptr<LogState> log_state_;  // Null without an access log.
  BackendCall first_backend_call_;
  std::vector<std::unique_ptr<BackendCall>> more_backend_calls_;
  ServerConnection* const client_connection_;
  HttpSession* const client_session_;
  const bool is_grpc_;
  const std::shared_ptr<const RouteRule> rule_;
  const RouteLimits limits_;
  const RouteRule* shedding_rule_ = rule_.get();  // A less specific rule's rate limit may apply.
  Caller caller_;
  std::optional<EventLoop::TimerId> timeout_timer_;
  MemoryShare retry_memory_;
  Phase phase_ = Phase::kAwaitingResponse;
  std::optional<MonotonicTime> request_end_time_;
  std::optional<MonotonicTime> discard_start_time_;  // Set if the response has preceded that end.
  bool is_completion_recorded_ = false;
  std::optional<Shedding> shedding_;
  bool discarding_request_ = false;
  std::optional<MonotonicTime> client_close_time_;
  uint64_t received_bytes_ = 0;
  uint64_t sent_bytes_ = 0;
  MessageCounter request_messages_;   // Used only if the route limits their size.
  MessageCounter response_messages_;  // Used only by GenericCall.
  MonotonicTime last_send_time_;
  size_t unreleased_request_bytes_ = 0;  // Request bytes that occupy the flow-control window.
  // Null until enough data has passed for the size of the window to matter.
  std::unique_ptr<FlowWindow> request_window_;
  std::unique_ptr<FlowWindow> response_window_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_CALL_H_
