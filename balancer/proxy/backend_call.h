// Runs a CallStateMachine on a worker's event loop and backend connections.
//
// Not thread-safe. Each call belongs to one worker.
#ifndef SYNOD_BALANCER_PROXY_BACKEND_CALL_H_
#define SYNOD_BALANCER_PROXY_BACKEND_CALL_H_

#include <cstddef>
#include <cstdint>
#include <optional>

#include "balancer/failover/call_state_machine.h"
#include "balancer/proxy/connection_pool.h"
#include "balancer/proxy/worker.h"
#include "common/base/monotonic_time.h"

namespace synod::balancer {

class BackendCall final : public CallStateMachine,
                          private Http2Stream,
                          private ConnectionPool::Waiter {
 public:
  // `client` is null for a call that the balancer makes itself, and must outlive the attempts.
  BackendCall(PoolContext* pool, const ServerConnection* client, const MethodTraits& traits,
              MonotonicTime start_time);
  ~BackendCall() override;

  // Returns the pool or shard in which the call is.
  PoolContext& pool() const { return *pool_; }

  OutgoingBody& request_body() override { return body; }
  const OutgoingBody& request_body() const override { return body; }
  // Must be called after request_body() has grown or ended. May start the call, or fail it.
  void OnRequestBodyChanged();

  // Lets the backend send more of the response. `unread_bytes` is the amount that the client has
  // yet to read, which keeps occupying the flow-control window.
  void ReleaseResponseWindow(size_t unread_bytes);
  // Returns the response bytes of the current attempt: in total, and those that occupy the window.
  uint64_t received_bytes() const { return received_bytes_; }
  size_t unreleased_bytes() const { return unreleased_bytes_; }

  // When the attempt had sent the whole request. Infinite until then.
  MonotonicTime request_sent_time() const { return request_sent_time_; }
  MonotonicTime first_data_time() const { return first_data_time_; }  // Requires received_bytes().
  // Returns how long the attempt waited for its first data, or infinity if it is still waiting.
  absl::Duration first_data_delay() const {
    // Until an attempt has a connection, these fields describe the previous one.
    const bool has_data = received_bytes_ > 0 && first_data_time_ >= attempt_start_time();
    return has_data ? first_data_time_ - attempt_start_time() : absl::InfiniteDuration();
  }

  // See HttpSession::SendCredit() and SetWindow(). Both return 0 unless is_open().
  size_t RequestCredit() const { return is_open() ? connection_->session().SendCredit(this) : 0; }
  size_t SetResponseWindow(size_t bytes) {
    return is_open() ? connection_->session().SetWindow(this, bytes) : 0;
  }

  // Must be called periodically, and only schedules work. If a unary call waits on a connection
  // that has delivered no response for backend_stall_timeout, replaces that connection. See also
  // DetectStall().
  void CheckStall();

  MonotonicTime Now() const override { return worker_.loop.now(); }
  void OnLimit(Limit limit) override;
  bool HasRoomToWait() const override;

 private:
  // CallStateMachine implementation.
  void StartTimer(absl::Duration delay) override;
  void StopTimer() override { worker_.loop.CancelTimer(timer_); }
  void Connect() override {
    pool_->connections.RequestStream(*route().backend, traffic_class(), this);
  }
  bool SendRequest() override;
  void ReleaseStream(State state, std::optional<uint32_t> reset_code) override;
  void OnLeaveContext(CallContext& next) override;

  // Http2Stream implementation for the stream of the current attempt.
  void OnHeaders(HeaderList&& headers, bool end_stream) override {
    OnStreamHeaders(std::move(headers), end_stream);
  }
  void OnData(absl::string_view bytes) override;
  void OnEnd(HeaderList&& trailers) override { OnStreamTrailers(std::move(trailers)); }
  void OnHeadersTooLarge() override;
  void OnSent(size_t) override { listener().OnRequestSent(); }
  void OnSendCredit() override { listener().OnRequestSent(); }
  void OnSendComplete() override { request_sent_time_ = Now(); }
  void OnClose(const StreamEnd& end) override { OnStreamClosed(end); }

  // ConnectionPool::Waiter implementation.
  void OnConnection(ClientConnection* connection) override;
  void OnNoConnection(bool unreachable, absl::string_view reason) override {
    OnConnectFailed(unreachable, reason);
  }
  bool HasTriedAllBackends() const override { return retry_state().has_tried_all_backends(); }
  bool MayKeepWaiting() const override {
    return HasTriedAllBackends() &&
           Now() - start_time() < worker_.options.backend_unresponsive_timeout;
  }
  ClientConnection* backend_connection() const override { return connection_; }
  void Preempt() override;

  void JoinPool();
  void LeavePool();
  ConnectionPool::TrafficClass traffic_class() const;

  ProxyWorker& worker_;
  PoolContext* pool_;
  const ServerConnection* const client_;
  size_t index_ = 0;  // Position in PoolContext::backend_calls.
  EventLoop::TimerId timer_{};
  ClientConnection* connection_ = nullptr;  // Valid while the call holds a stream.
  MonotonicTime request_sent_time_ = MonotonicTime::InfiniteFuture();
  MonotonicTime first_data_time_;
  uint64_t received_bytes_ = 0;
  size_t unreleased_bytes_ = 0;  // Response bytes that occupy the flow-control window.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_BACKEND_CALL_H_
