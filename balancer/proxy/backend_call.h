// Runs a CallStateMachine on a worker's event loop and backend connections.
//
// Not thread-safe. Each call belongs to one worker.
#ifndef SYNOD_BALANCER_PROXY_BACKEND_CALL_H_
#define SYNOD_BALANCER_PROXY_BACKEND_CALL_H_

#include <cstddef>
#include <cstdint>

#include "balancer/failover/call_state_machine.h"
#include "balancer/proxy/backend_pool.h"
#include "balancer/proxy/worker.h"
#include "common/base/monotonic_time.h"

namespace synod::balancer {

class BackendCall final : public CallStateMachine, private BackendPool::Waiter {
 public:
  // `client` is null for a call that the balancer makes itself, and must outlive the call.
  BackendCall(Worker* worker, const ServerConnection* client, const etcd::MethodInfo* method,
              Owner* owner);
  ~BackendCall() override;

  // Must be called after request_body() has grown or ended.
  void OnRequestBodyChanged();

  // Lets the backend send more of the response. `unread_bytes` is the amount that the client has
  // yet to read, which keeps occupying the flow-control window.
  void ReleaseResponseWindow(size_t unread_bytes);

 private:
  // CallStateMachine implementation.
  MonotonicTime Now() const override { return worker_.loop.now(); }
  void StartTimer(absl::Duration delay) override;
  void StopTimer() override { worker_.loop.CancelTimer(timer_); }
  void Connect() override { worker_.pool.RequestStream(*route().backend, traffic_class(), this); }
  bool SendRequest() override { return connection_->Submit(request_headers(), this); }
  void ReleaseStream(State state, uint32_t reset_code) override;
  void OnData(absl::string_view bytes) override;
  void OnHeadersTooLarge() override;

  // BackendPool::Waiter implementation.
  void OnConnection(ClientConnection* connection) override;
  void OnNoConnection(bool unreachable, absl::string_view reason) override {
    OnConnectFailed(unreachable, reason);
  }
  bool HasTriedAllBackends() const override { return retry_state().has_tried_all_backends(); }
  ClientConnection* backend_connection() const override { return connection_; }
  void Preempt() override;

  BackendPool::TrafficClass traffic_class() const;

  Worker& worker_;
  const ServerConnection* const client_;
  size_t index_;  // Position in Worker::backend_calls.
  EventLoop::TimerId timer_{};
  ClientConnection* connection_ = nullptr;  // Valid while the call holds a stream.
  size_t unreleased_bytes_ = 0;             // Response bytes that occupy the flow-control window.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_BACKEND_CALL_H_
