#include "balancer/proxy/backend_call.h"

#include "absl/strings/str_cat.h"

namespace synod::balancer {

BackendCall::BackendCall(Worker* worker, const ServerConnection* client,
                         const etcd::MethodInfo* method, Owner* owner)
    : CallStateMachine(worker, method, owner, worker->loop.now()),
      Waiter(client),
      worker_(*worker),
      client_(client),
      index_(worker->backend_calls.size()) {
  worker_.backend_calls.push_back(this);
}

BackendCall::~BackendCall() {
  Cancel(CallResult::kCancelled);
  std::vector<BackendCall*>& calls = worker_.backend_calls;
  calls[index_] = calls.back();
  calls[index_]->index_ = index_;
  calls.pop_back();
}

void BackendCall::StartTimer(absl::Duration delay) {
  timer_ = worker_.loop.AddTimer(delay, [this] { OnTimer(); });
}

void BackendCall::OnConnection(ClientConnection* connection) {
  connection_ = connection;
  unreleased_bytes_ = 0;
  OnConnected();
}

void BackendCall::ReleaseStream(State state, uint32_t reset_code) {
  Unregister();  // See stream_shares.h.
  if (state == State::kConnecting) {
    worker_.pool.CancelRequest(route().backend->address, traffic_class(), this);
  } else if (state == State::kOpen) {
    connection_->session().Reset(this, reset_code);
    connection_->session().Detach(this);
  }
}

void BackendCall::OnRequestBodyChanged() {
  StartLatencyTimer();
  if (is_open()) connection_->session().Resume(this);
}

void BackendCall::Preempt() {
  ++worker_.counters.preemptions_total;
  if (worker_.options.log != nullptr) {
    worker_.options.log->Warn("backend stream limit reached; preempting a call")
        .With("backend", route().backend->name)
        .With("client", client_ == nullptr ? std::string("balancer") : client_->host());
  }
  Fail({.reason = absl::StrCat(
            "all streams to backend ", route().backend->NameAndAddress(),
            " are in use and this client holds the most streams, so the call was preempted")});
}

void BackendCall::OnData(absl::string_view bytes) {
  StopLatencyTimer();
  unreleased_bytes_ += bytes.size();
  owner_.OnResponseData(bytes);
}

void BackendCall::OnHeadersTooLarge() {
  Fail({.code = absl::StatusCode::kInternal,
        .reason =
            absl::StrCat("headers or trailers from backend ", route().backend->NameAndAddress(),
                         " exceed ", worker_.options.max_header_bytes, " bytes")});
}

// Small amounts are not worth releasing, because HTTP/2 announces only larger increments.
void BackendCall::ReleaseResponseWindow(size_t unread_bytes) {
  if (!is_open() || unreleased_bytes_ <= unread_bytes + worker_.options.stream_buffer_bytes / 16)
    return;
  connection_->session().Release(this, unreleased_bytes_ - unread_bytes);
  unreleased_bytes_ = unread_bytes;
}

BackendPool::TrafficClass BackendCall::traffic_class() const {
  const bool long_lived = route().method_class == MethodClass::kStream ||
                          route().method_class == MethodClass::kMemberLocal;
  return long_lived ? BackendPool::TrafficClass::kLongLived : BackendPool::TrafficClass::kUnary;
}

}  // namespace synod::balancer
