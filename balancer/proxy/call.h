// The client side of a proxied call: flow control, memory accounting, the route's timeout, the
// statistics, and the errors that the balancer itself generates.
//
//   client <--> Call <--> Relay <--> BackendCall <--> backend
//            request stages        attempt stages
//
// All kinds of calls use this class, and differ only in their stages and their relay.
// MakeGenericCall() and MakeClusterCall() choose those. A call that has ended is deleted at the end
// of the loop's iteration, so no callback deletes its caller.
//
// Not thread-safe. Each call belongs to one worker.
#ifndef SYNOD_BALANCER_PROXY_CALL_H_
#define SYNOD_BALANCER_PROXY_CALL_H_

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "balancer/failover/message_counter.h"
#include "balancer/proxy/backend_call.h"
#include "balancer/proxy/call_record.h"
#include "balancer/proxy/client_state.h"
#include "balancer/proxy/relay.h"
#include "balancer/proxy/request_stages.h"
#include "balancer/proxy/worker.h"
#include "common/base/monotonic_time.h"
#include "common/etcd/methods.h"
#include "common/http/http2_stream.h"
#include "common/http/server/server_connection.h"
#include "common/limits/memory_budget.h"

namespace synod::balancer {

class Call final : public Exchange, private Http2Stream {
 public:
  struct Args {
    PoolContext& pool;
    ClientState& client;
    const etcd::MethodInfo* method;  // See Request.
    bool is_grpc;  // The client expects errors as a gRPC status rather than an HTTP status.
    std::shared_ptr<const RouteRule> rule;  // Keeps its table alive.
    RouteLimits limits = {};
    HttpSession* session = nullptr;  // Carries the stream instead of the client's connection.
  };
  // `request_stages` must outlive the call. The caller must add the attempt stages to backend(),
  // and set a relay.
  Call(Args&& args, const MethodTraits& traits, std::span<const RequestStage> request_stages);
  ~Call() override;

  // A relay that is replaced gets no further events, but lives as long as the call.
  void SetRelay(std::unique_ptr<Relay> relay);

  // Exchange implementation.
  Http2Stream* stream() override { return this; }
  void OnDrain() override;
  void Abort(absl::string_view reason) override;
  void CheckStall(absl::Duration stall_timeout) override;
  bool IsEvictable() const override { return worker_.options.has_evictable_calls; }

  // --- For the relay -----------------------------------------------------------------------------

  // Returns the call that has the request and supplies the response.
  BackendCall& backend() const { return *backend_call_; }
  // Returns another BackendCall without stages, which lives as long as this call.
  BackendCall& AddBackendCall();
  // `call` is the first backend(), or is from AddBackendCall().
  void set_backend(BackendCall& call) { backend_call_ = &call; }
  // Ends the call after CallStateMachine::Listener::OnBackendDone().
  void OnBackendDone(const CallFailure* failure);

  // Passes the next bytes of the request to backend() unchanged. Keeps them for a retry while
  // the limits allow it, or regardless of them if `must_keep` returns true.
  void ForwardRequestData(absl::string_view bytes, absl::FunctionRef<bool()> must_keep);
  // Only adds the bytes to the request body of `call`.
  void AppendRequestData(absl::string_view bytes, BackendCall& call) {
    AppendReceived(bytes, call.is_open(), call.request_body());
  }
  void ForwardRequestEnd(HeaderList&& trailers);

  // Data may be added to response_body() before StartResponse(), and is held until then.
  OutgoingBody& response_body() { return body; }
  // Adds the next bytes that backend() has received to response_body().
  void ForwardResponseData(absl::string_view bytes) {
    AppendReceived(bytes, response_started(), body);
  }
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
  // For a relay that takes over the response windows (Relay::UpdateResponseWindows()).
  void FreeResponseWindow() { response_window_.reset(); }

  // Fails the call with an error generated by the balancer. If no response headers have been sent,
  // the client gets an error response. Otherwise, a gRPC call ends with error trailers, and a
  // non-gRPC call has its stream reset.
  void Fail(CallFailure failure);

  // Returns true if no response data is queued for the client and none has been sent recently. Only
  // then may a response that has begun move to another node, because the replay there can fail.
  bool IsStarved() const;

  bool request_ended() const { return request_end_time_.has_value(); }
  bool response_started() const { return phase_ != Phase::kAwaitingResponse; }
  bool is_complete() const { return phase_ >= Phase::kComplete; }
  bool is_client_connected() const { return phase_ != Phase::kEnded && !client_session_->closed(); }
  bool is_draining() const { return is_draining_; }  // The balancer is shutting down.

  // In a sharded cluster, returns the root. See also BackendCall::pool().
  PoolContext& pool() const { return pool_; }
  ProxyWorker& worker() const { return worker_; }
  ClientState& client() const { return client_state_; }
  const etcd::MethodInfo* method() const { return method_; }
  const RouteRule& rule() const { return *rule_; }
  const Caller& caller() const { return caller_; }  // Set when the request headers arrive.

  // Since when the call has been with a backend that no longer owns it. See call_review.h.
  std::optional<MonotonicTime> displacement_time;

 private:
  // The phase only ever advances.
  enum class Phase : uint8_t {
    kAwaitingResponse,
    kResponding,
    kComplete,  // The whole response is in `body`.
    kSent,      // The whole response has been sent.
    kEnded,     // The call awaits its deletion.
  };

  // Http2Stream implementation for the client's stream.
  void OnHeaders(HeaderList&& headers, bool end_stream) override;
  void OnData(absl::string_view bytes) override;
  void OnEnd(HeaderList&& trailers) override;
  void OnHeadersTooLarge() override;
  void OnSent(size_t bytes) override;
  void OnSendCredit() override { UpdateBuffers(); }
  void OnSendComplete() override;
  void OnClose(const StreamEnd& end) override;

  void AdvanceTo(Phase phase);
  void OnRouteTimeout();
  void FailOversizedMessage(absl::string_view key, uint32_t max_bytes);
  bool may_have_executed() const {
    return backend_call_->may_have_executed() || response_started() || !more_backend_calls_.empty();
  }

  // `is_flowing` is false while `out` is being held or has no receiver.
  void AppendReceived(absl::string_view bytes, bool is_flowing, OutgoingBody& out);
  void UpdateRequestWindow();
  // Lets the backend send more. Returns the response bytes that occupy its flow-control window.
  size_t UpdateResponseWindow();
  void DiscardRemainingRequest();
  void ReleaseRequestWindow(size_t unsent_bytes);
  void ResetStream(uint32_t reset_code);

  // Tells the relay and the stages that no attempt will follow. Only the first call has an effect.
  void FinishRelay();
  void End();    // Removes the call from its connection, and has it deleted later.
  void Close();  // Ends all attempts, and records the call.

  void LogShedding();
  RouteStats& StatsOf(const RouteRule& rule) const;
  void RecordRouteResult(absl::StatusCode code);
  // Records the status that the client sees. Every call passes through this method, and only the
  // first status counts.
  void RecordCompletion(absl::StatusCode code);
  // Returns true if the duration of the call measures how fast the call was served.
  bool IsTimed(absl::StatusCode code) const;
  void BeginRecord();  // Does nothing if the call has a record.
  void BeginTrace(HeaderList& headers);
  void PublishRecord();  // Must follow the end of all attempts.

  // The environment of the call, which is fixed at construction.
  PoolContext& pool_;
  ProxyWorker& worker_;
  ClientState& client_state_;
  ServerConnection* const client_connection_;
  HttpSession* const client_session_;
  const etcd::MethodInfo* const method_;
  const bool is_grpc_;
  const std::shared_ptr<const RouteRule> rule_;
  const RouteLimits limits_;
  const std::span<const RequestStage> request_stages_;
  std::unique_ptr<CallRecord> record_;  // Null unless the call is logged or traced.
  Caller caller_;
  size_t index_ = pool_.client_calls.size();  // The position in that list.

  BackendCall first_backend_call_;
  std::vector<std::unique_ptr<BackendCall>> more_backend_calls_;
  BackendCall* backend_call_ = &first_backend_call_;
  std::unique_ptr<Relay> relay_;
  std::unique_ptr<Relay> replaced_relay_;

  Phase phase_ = Phase::kAwaitingResponse;
  bool is_relay_finished_ = false;
  bool is_completion_recorded_ = false;
  bool is_draining_ = false;
  bool is_denied_ = false;
  bool discarding_request_ = false;
  std::optional<Shedding> shedding_;
  const RouteRule* shedding_rule_ = rule_.get();  // A less specific rule's rate limit may apply.
  std::optional<EventLoop::TimerId> timeout_timer_;
  std::optional<MonotonicTime> request_end_time_;
  std::optional<MonotonicTime> discard_start_time_;  // Set if the response has preceded that end.
  std::optional<MonotonicTime> client_close_time_;

  MemoryShare retry_memory_;
  uint64_t received_bytes_ = 0;
  uint64_t sent_bytes_ = 0;
  MessageCounter request_messages_;   // Used only if the route limits their size.
  MessageCounter response_messages_;  // Used only by PlainRelay.
  MonotonicTime last_send_time_;
  size_t unreleased_request_bytes_ = 0;  // Request bytes that occupy the flow-control window.
  // Null until enough data has passed for the size of the window to matter.
  std::unique_ptr<FlowWindow> request_window_;
  std::unique_ptr<FlowWindow> response_window_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_CALL_H_
