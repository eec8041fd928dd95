// Wrappers for server-streaming and unary calls, built on gRPC's callback API.
#ifndef SYNOD_BALANCER_CONTROL_SUBSCRIPTION_H_
#define SYNOD_BALANCER_CONTROL_SUBSCRIPTION_H_

#include <grpcpp/client_context.h>
#include <grpcpp/support/client_callback.h>

#include <functional>
#include <utility>

#include "absl/synchronization/notification.h"
#include "absl/time/clock.h"
#include "absl/time/time.h"

namespace synod::balancer {

// A server-streaming call. Callbacks run on gRPC's threads, one at a time. The destructor cancels
// the stream and waits for the last callback. Do not destroy this object while holding a lock that
// one of the callbacks acquires.
template <class Response>
class Subscription final : public grpc::ClientReadReactor<Response> {
 public:
  using MessageCallback = std::function<void(const Response&)>;
  using EndCallback = std::function<void(const grpc::Status&)>;

  // `start` binds the reactor to a method: stub->async()->Method(context, &request, reactor).
  template <class Start>
  Subscription(Start start, MessageCallback on_message, EndCallback on_end)
      : on_message_(std::move(on_message)), on_end_(std::move(on_end)) {
    start(&context_, this);
    this->StartRead(&response_);
    this->StartCall();
  }
  ~Subscription() override {
    context_.TryCancel();
    ended_.WaitForNotification();
  }

  bool ended() const { return ended_.HasBeenNotified(); }

 private:
  void OnReadDone(bool ok) override {
    if (!ok) return;
    on_message_(response_);
    this->StartRead(&response_);
  }
  void OnDone(const grpc::Status& status) override {
    on_end_(status);
    ended_.Notify();
  }

  grpc::ClientContext context_;
  Response response_;
  const MessageCallback on_message_;
  const EndCallback on_end_;
  absl::Notification ended_;
};

// A unary call with a deadline. The threading rules of Subscription apply.
template <class Response>
class PendingCall {
 public:
  using EndCallback = std::function<void(const grpc::Status&, const Response&)>;

  // `start` issues the call: stub->async()->Method(context, &request, response, on_end).
  template <class Start>
  PendingCall(Start start, absl::Duration timeout, EndCallback on_end) {
    context_.set_deadline(absl::ToChronoTime(absl::Now() + timeout));
    start(&context_, &response_, [this, on_end = std::move(on_end)](const grpc::Status& status) {
      on_end(status, response_);
      ended_.Notify();
    });
  }
  ~PendingCall() {
    context_.TryCancel();
    ended_.WaitForNotification();
  }

  bool ended() const { return ended_.HasBeenNotified(); }

 private:
  grpc::ClientContext context_;
  Response response_;
  absl::Notification ended_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_SUBSCRIPTION_H_
