// Runs a CallStateMachine on a worker's event loop and backend connections.
//
// Not thread-safe. Each call belongs to one worker.
#ifndef SYNOD_BALANCER_PROXY_BACKEND_CALL_H_
#define SYNOD_BALANCER_PROXY_BACKEND_CALL_H_

#include <cstddef>
#include <cstdint>

#include "balancer/failover/call_state_machine.h"
#include "balancer/proxy/access_log.h"
#include "balancer/proxy/connection_pool.h"
#include "balancer/proxy/worker.h"
#include "balancer/cluster/stages/shard_stage.h"
#include "common/base/monotonic_time.h"
#include "common/net/task_scope.h"

namespace synod::balancer {

class BackendCall final : public CallStateMachine,
                          private Http2Stream,
                          private ConnectionPool::Waiter {
 public:
  // `client` is null for a call that the balancer makes itself, and must outlive the call.
  BackendCall(PoolContext* pool, const ServerConnection* client, const etcd::MethodInfo* method,
              Owner* owner, MonotonicTime start_time);
  ~BackendCall() override;

  // Returns the pool of the call's current shard.
  PoolContext& pool() const { return static_cast<PoolContext&>(context()); }

  OutgoingBody& request_body() override { return body; }
  const OutgoingBody& request_body() const { return body; }
  // Must be called after request_body() has grown or ended. May start the call, or fail it.
  void OnRequestBodyChanged();

  // Lets the backend send more of the response. `unread_bytes` is the amount that the client has
  // yet to read, which keeps occupying the flow-control window.
  void ReleaseResponseWindow(size_t unread_bytes);
  // Must be called for a client's call. Allows it to continue in the other pools of `rule`, and
  // appends its attempts to `attempts` unless that is null. Both must outlive the call.
  void SetOrigin(const RouteRule* rule, const ClientId& client,
                 std::vector<AttemptRecord>* attempts);
  const ClientId& client_id() const { return ticket_.client; }
  // Returns the response bytes of the current attempt: in total, and those that occupy the window.
  uint64_t received_bytes() const { return received_bytes_; }
  size_t unreleased_bytes() const { return unreleased_bytes_; }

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

  // Returns 0 while the call is queued, and infinity if its backend has always had room.
  absl::Duration time_since_admission() const {
    return admission_ != nullptr ? absl::ZeroDuration() : Now() - admission_time_;
  }

  // Reports that a generic call is not unary, so that it no longer counts toward a limit.
  void MarkAsStream();

  void OnLimit(Limit limit) override;

 private:
  // CallStateMachine implementation.
  MonotonicTime Now() const override { return worker_.loop.now(); }
  void StartTimer(absl::Duration delay) override;
  void StopTimer() override { worker_.loop.CancelTimer(timer_); }
  bool Admit() override;
  CallResult OnAttemptEnded(CallResult result, std::optional<absl::StatusCode> code) override;
  void Connect() override {
    pool().connections.RequestStream(*route().backend, traffic_class(), this);
  }
  bool SendRequest() override;
  void ReleaseStream(State state, uint32_t reset_code) override;
  std::unique_ptr<ShardSelector> MakeShardSelector() override { return MakeShardRouter(this); }
  void OnLeaveContext(CallContext& next) override;
  bool SwitchPool() override;
  bool HasRoomToWait() const override;

  // Http2Stream implementation for the stream of the current attempt.
  void OnHeaders(HeaderList&& headers, bool end_stream) override {
    OnStreamHeaders(std::move(headers), end_stream);
  }
  void OnData(absl::string_view bytes) override;
  void OnEnd(HeaderList&& trailers) override { OnStreamTrailers(std::move(trailers)); }
  void OnHeadersTooLarge() override;
  void OnSent(size_t) override { owner().OnRequestSent(); }
  void OnSendCredit() override { owner().OnRequestSent(); }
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

  // Returns false for the calls that the limits of generic backends do not apply to.
  bool CountsAsLoad(const BackendGate& gate, absl::Duration age) const;
  bool EnterLimitedGate(BackendGate& gate);
  void Reject(const BackendGate::Admission& admission);
  // Frees the call's slot. Returns the result that counts in the backend's statistics.
  CallResult LeaveGate(CallResult result, std::optional<absl::StatusCode> code);
  void LeavePool();
  ConnectionPool::TrafficClass traffic_class() const;

  ProxyWorker& worker_;
  const ServerConnection* const client_;
  size_t index_;  // Position in PoolContext::backend_calls.
  EventLoop::TimerId timer_{};
  ClientConnection* connection_ = nullptr;  // Valid while the call holds a stream.
  // Infinite until the attempt has sent the whole request.
  MonotonicTime request_sent_time_ = MonotonicTime::InfiniteFuture();
  MonotonicTime first_data_time_;
  uint64_t received_bytes_ = 0;
  size_t unreleased_bytes_ = 0;  // Response bytes that occupy the flow-control window.
  const RouteRule* rule_ = nullptr;
  size_t pool_switches_ = 0;
  std::vector<AttemptRecord>* attempts_ = nullptr;
  BackendGate* gate_ = nullptr;  // Set while the call is queued there, or has a slot.
  BackendGate::Ticket ticket_;
  MonotonicTime queue_time_ = MonotonicTime::InfiniteFuture();    // When the attempt began to wait.
  MonotonicTime admission_time_ = MonotonicTime::InfinitePast();  // When it last left a queue.
  std::unique_ptr<TaskScope> admission_;                          // Set while the call is queued.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_BACKEND_CALL_H_
