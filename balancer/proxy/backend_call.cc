#include "balancer/proxy/backend_call.h"

#include "absl/strings/str_cat.h"
#include "common/etcd/metadata.h"

namespace synod::balancer {

BackendCall::BackendCall(PoolContext* pool, const ServerConnection* client,
                         const etcd::MethodInfo* method, Owner* owner, MonotonicTime start_time)
    : CallStateMachine(pool, method, owner, start_time),
      Waiter(client),
      worker_(pool->worker),
      client_(client),
      index_(pool->backend_calls.size()) {
  pool->backend_calls.push_back(this);
}

BackendCall::~BackendCall() {
  Cancel(CallResult::kCancelled);
  LeavePool();
}

void BackendCall::LeavePool() {
  std::vector<BackendCall*>& calls = pool().backend_calls;
  calls[index_] = calls.back();
  calls[index_]->index_ = index_;
  calls.pop_back();
}

void BackendCall::OnLeaveContext(CallContext& next) {
  LeavePool();
  std::vector<BackendCall*>& calls = static_cast<PoolContext&>(next).backend_calls;
  index_ = calls.size();
  calls.push_back(this);
}

// The number of switches is limited, because several pools can appear ready and yet be down.
bool BackendCall::SwitchPool() {
  if (rule_ == nullptr) return false;
  const std::vector<RouteRule::Target>& targets = rule_->targets;
  const size_t current =
      std::ranges::find(targets, pool().view->pool, &RouteRule::Target::pool) - targets.begin();
  for (size_t i = 1; i < targets.size() && pool_switches_ < 2 * targets.size(); ++i) {
    PoolContext* const next = worker_.FindPool(targets[(current + i) % targets.size()].pool);
    if (next == nullptr || !next->view->generic || next->view->ReadyVoterCount() == 0) continue;
    ++pool_switches_;
    set_method_id(MethodId::kOther);  // Each pool numbers its own methods.
    if (next->connections.tls().has_client_certificate)
      request_headers().SetOrAdd(etcd::kForwardedKey, "1");
    EnterShard(*next);
    return true;
  }
  return false;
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
  // Some servers would close the connection, which other clients share.
  const size_t max_bytes = connection->session().peer_max_header_bytes();
  if (request_headers().wire_size() <= max_bytes) return OnConnected();
  OnLimit(Limit::kHeaderSize);
  Fail({.code = absl::StatusCode::kResourceExhausted,
        .reason = absl::StrCat("the request's headers exceed the backend's limit of ", max_bytes,
                               " bytes"),
        .advice = "send less metadata",
        .http_status = 431});
}

void BackendCall::CheckStall() {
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

void BackendCall::ReleaseStream(State state, uint32_t reset_code) {
  Unregister();  // See stream_shares.h.
  if (state == State::kConnecting) {
    pool().connections.CancelRequest(route().backend->address, traffic_class(), this);
  } else if (state == State::kOpen) {
    // A redirected stream ends by itself, and frequent resets would retire the connection.
    if (!was_redirected() || request_sent_time_ == MonotonicTime::InfiniteFuture())
      connection_->session().Reset(this, reset_code);
    connection_->session().Detach(this);
  }
}

void BackendCall::OnRequestBodyChanged() {
  StartLatencyTimer();
  if (is_open()) connection_->session().Resume(this);
  if (is_awaiting_key()) ContinueKeyScan(*this);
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
  owner_->OnResponseData(bytes);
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
  if (method() != nullptr && method()->method == etcd::Method::kLeaseKeepAlive)
    return ConnectionPool::TrafficClass::kRenewal;
  const bool long_lived = route().method_class == MethodClass::kStream ||
                          route().method_class == MethodClass::kMemberLocal;
  return long_lived ? ConnectionPool::TrafficClass::kLongLived
                    : ConnectionPool::TrafficClass::kUnary;
}

}  // namespace synod::balancer
