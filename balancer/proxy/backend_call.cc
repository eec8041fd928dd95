#include "balancer/proxy/backend_call.h"

#include <algorithm>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"

namespace synod::balancer {

BackendCall::BackendCall(PoolContext* pool, const ServerConnection* client,
                         const MethodTraits& traits, MonotonicTime start_time)
    : CallStateMachine(pool, traits, start_time),
      Waiter(client),
      worker_(pool->worker),
      pool_(pool),
      client_(client) {
  JoinPool();
}

BackendCall::~BackendCall() {
  Cancel(CallResult::kCancelled);
  LeavePool();
}

void BackendCall::JoinPool() {
  index_ = pool_->backend_calls.size();
  pool_->backend_calls.push_back(this);
}

void BackendCall::LeavePool() {
  std::vector<BackendCall*>& calls = pool().backend_calls;
  calls[index_] = calls.back();
  calls[index_]->index_ = index_;
  calls.pop_back();
}

void BackendCall::OnLeaveContext(CallContext& next) {
  LeavePool();
  pool_ = &worker_.PoolOf(next);
  JoinPool();
}

bool BackendCall::SendRequest() {
  const std::string& authority = pool().connections.tls().authority;
  if (authority.empty()) return connection_->Submit(request_headers(), this);
  // Another pool may need the original. Pseudo-headers must come first.
  HeaderList headers;
  headers.Add(":authority", authority);
  HeaderList others = request_headers();
  others.RemoveIf([](absl::string_view name) { return name == ":authority" || name == "host"; });
  headers.Append(others);
  return connection_->Submit(headers, this);
}

// Half of the memory and half of the client's streams are kept for the shards that are available.
bool BackendCall::HasRoomToWait() const {
  const ProxyOptions& options = worker_.options;
  return client_ == nullptr ||
         (client_->free_memory_bytes() > options.buffer_memory_bytes / 2 &&
          client_->exchange_count() <= options.max_streams_per_client_connection / 2);
}

void BackendCall::StartTimer(absl::Duration delay) {
  timer_ = worker_.loop.AddTimer(delay, [this] { OnTimer(); });
}

void BackendCall::OnConnection(ClientConnection* connection) {
  connection_ = connection;
  received_bytes_ = unreleased_bytes_ = 0;
  request_sent_time_ = MonotonicTime::InfiniteFuture();
  OnConnected(connection->session().peer_max_header_bytes());
}

void BackendCall::CheckStall() {
  Notify(Stage::Event::kSweep);
  if (!is_open()) return;

  const absl::Duration silence =
      Now() - std::max(request_sent_time_, connection_->last_response_time());
  if (silence < worker_.options.backend_stall_timeout || !DetectStall(silence)) return;
  OnLimit(Limit::kBackendStallTimeout);
  connection_->Retire();
}

void BackendCall::OnLimit(Limit limit) {
  Logger::LimitReached(worker_.options.log, limit)
      .With("pool", pool().view->pool)
      .With("backend", route().backend == nullptr ? kNoBackendLabel : route().backend->name)
      .With("client", client_ == nullptr ? std::string("balancer") : client_->host());
}

void BackendCall::ReleaseStream(State state, std::optional<uint32_t> reset_code) {
  Unregister();  // See stream_shares.h.
  if (state == State::kConnecting) {
    pool().connections.CancelRequest(route().backend->address, traffic_class(), this);
  } else if (state == State::kOpen) {
    // Frequent resets would retire the connection.
    if (reset_code || request_sent_time_ == MonotonicTime::InfiniteFuture())
      connection_->session().Reset(this, reset_code.value_or(NGHTTP2_NO_ERROR));
    connection_->session().Detach(this);
  }
}

void BackendCall::OnRequestBodyChanged() {
  if (is_open()) connection_->session().Resume(this);
  OnRequestData();
}

void BackendCall::Preempt() {
  ++worker_.counters.preemptions_total;
  OnLimit(Limit::kBackendStreams);
  Fail({.reason = absl::StrCat(
            "all streams to backend ", route().backend->NameAndAddress(),
            " are in use and this client holds the most streams, so the call was preempted")});
}

void BackendCall::OnData(absl::string_view bytes) {
  StopLatencyTimer();
  if (received_bytes_ == 0) first_data_time_ = Now();
  received_bytes_ += bytes.size();
  unreleased_bytes_ += bytes.size();
  listener().OnResponseData(bytes);
}

void BackendCall::OnHeadersTooLarge() {
  OnLimit(Limit::kHeaderSize);
  Fail({.code = absl::StatusCode::kInternal,
        .reason =
            absl::StrCat("headers or trailers from backend ", route().backend->NameAndAddress(),
                         " exceed ", DescribeHeaderLimit(worker_.options.max_header_bytes))});
}

// Small amounts are not worth releasing, because HTTP/2 announces only larger increments.
void BackendCall::ReleaseResponseWindow(size_t unread_bytes) {
  if (!is_open() || unreleased_bytes_ <= unread_bytes + kMinWindowBytes / 4) return;
  connection_->session().Release(this, unreleased_bytes_ - unread_bytes);
  unreleased_bytes_ = unread_bytes;
}

ConnectionPool::TrafficClass BackendCall::traffic_class() const {
  if (traits().is_renewal) return ConnectionPool::TrafficClass::kRenewal;
  const bool long_lived = route().method_class == MethodClass::kStream ||
                          route().method_class == MethodClass::kMemberLocal;
  return long_lived ? ConnectionPool::TrafficClass::kLongLived
                    : ConnectionPool::TrafficClass::kUnary;
}

}  // namespace synod::balancer
