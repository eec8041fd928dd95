#include "balancer/proxy/backend_call.h"

#include "absl/strings/str_cat.h"
#include "common/etcd/metadata.h"

namespace synod::balancer {
namespace {

constexpr absl::Duration kMaxUnaryTransferTime = absl::Milliseconds(100);

}  // namespace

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

void BackendCall::SetOrigin(const RouteRule* rule, const ClientId& client,
                            std::vector<AttemptRecord>* attempts) {
  rule_ = rule;
  ticket_.client = client;
  attempts_ = attempts;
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
    if (next == nullptr || !next->view->generic ||
        next->router.readiness() == Router::Readiness::kNone)
      continue;
    ++pool_switches_;
    set_method_id(MethodId::kOther);  // Each pool numbers its own methods.
    if (next->connections.tls().has_client_certificate)
      request_headers().SetOrAdd(etcd::kForwardedKey, "1");
    EnterContext(*next);
    return true;
  }
  return false;
}

// --- Admission to a generic backend --------------------------------------------------------------

// The type of a generic method is unknown, and a method is taken for a stream if its calls last
// long. That matters only under a fixed limit, which would otherwise be used up by silent streams.
// The calls of a slow unary method last long too. A method that has never responded may be either,
// and is given some time to do so.
bool BackendCall::CountsAsLoad(const BackendGate& gate, absl::Duration age) const {
  constexpr absl::Duration kMaxUnknownTime = absl::Seconds(5);
  if (rule_ == nullptr || rule_->is_long_poll || method() != nullptr) return false;
  if (!gate.has_fixed_limit() || !pool().view->long_lived_methods[static_cast<size_t>(method_id())])
    return true;
  return (method_id() == MethodId::kOther && age < kMaxUnknownTime) ||
         pool().stats->unary_methods[static_cast<size_t>(method_id())];
}

void BackendCall::MarkAsStream() {
  if (gate_ != nullptr && is_open()) std::exchange(gate_, nullptr)->Leave(ticket_, Now());
}

bool BackendCall::Admit() {
  BackendGate& gate = route().backend->stats->gate;
  if (!CountsAsLoad(gate, /*age=*/absl::ZeroDuration())) return true;
  if (!gate.TryEnter(DescribeForGate()) && !EnterLimitedGate(gate)) return false;
  gate_ = &gate;
  return true;
}

bool BackendCall::EnterLimitedGate(BackendGate& gate) {
  using enum BackendGate::Admission::Kind;
  auto scope = std::make_unique<TaskScope>(&worker_.loop);
  ticket_.on_dequeued = [this, poster = scope->poster()](BackendGate::Admission admission) {
    poster.Post([this, admission] {
      if (admission.kind != kAdmitted) return Reject(admission);
      admission_time_ = Now();
      admission_.reset();
      Dispatch();
    });
  };

  BackendGate::Call call = DescribeForGate();
  queue_time_ = std::min(queue_time_, Now());
  if (!call.has_deadline()) call.start_time = queue_time_;
  const BackendGate::Admission admission = gate.Enter(ticket_, call, Now());
  if (admission.kind == kAdmitted) return true;
  if (admission.kind == kQueued) {
    gate_ = &gate;
    admission_ = std::move(scope);
    AwaitAdmission(admission.delay + absl::Milliseconds(1));
  } else {
    Reject(admission);
  }
  return false;
}

void BackendCall::Reject(const BackendGate::Admission& admission) {
  // A backend that fails its health checks is used only as a last resort.
  if (admission.kind == BackendGate::Admission::Kind::kUnresponsive ||
      route().backend->is_last_resort) {
    return Shed({.reason = absl::StrCat("backend ", route().backend->NameAndAddress(),
                                        " is not responding to its calls in time"),
                 .advice = "retry later, and check the backend and what it depends on"});
  }

  const std::string effect =
      DescribeForGate().has_deadline()
          ? "the call could not finish in time"
          : absl::StrCat("the call would have to wait for more than ",
                         absl::FormatDuration(BackendGate::kMaxWaitWithoutDeadline));
  // The jitter keeps the rejected calls from returning together.
  Shed({.code = absl::StatusCode::kResourceExhausted,
        .reason = absl::StrCat("pool ", pool().view->pool, " is overloaded, and ", effect),
        .advice = "retry later, or add backends",
        .shedding = Shedding::kOverload,
        .retry_delay = admission.delay * (1 + worker_.random.NextDouble())});
}

CallResult BackendCall::LeaveGate(CallResult result, std::optional<absl::StatusCode> code) {
  BackendGate& gate = *std::exchange(gate_, nullptr);
  const bool succeeded = result == CallResult::kCompleted;
  // A server ends an expired call with DEADLINE_EXCEEDED or with a reset, unless the client does.
  const bool is_miss =
      !succeeded && result != CallResult::kFailed &&
      code.value_or(absl::StatusCode::kDeadlineExceeded) == absl::StatusCode::kDeadlineExceeded &&
      received_bytes_ == 0 && IsPastDeadline();
  const bool was_sent = attempt_start_time() <= request_sent_time_ && request_sent_time_ <= Now();
  if (!was_sent || (!succeeded && !is_miss)) {
    gate.Leave(ticket_, Now());
    return result;
  }

  if (succeeded && gate.has_fixed_limit()) {
    // A method gets its ID with its first success, which may be this one.
    const MethodId method = pool().stats->generic_methods.Find(
        request_headers().Get(":path"), /*exists=*/true, pool().generic_method_cache);
    pool().stats->unary_methods[static_cast<size_t>(method)] = true;
  }

  const MonotonicTime end_time =
      received_bytes_ > 0 ? std::max(first_data_time_, request_sent_time_) : Now();
  const bool is_saturated = gate.Finish(
      ticket_, DescribeForGate(), {is_miss, end_time - request_sent_time_, concurrency()}, Now());
  // Saturation is not a fault, and ejecting the backend would only overload the others.
  return is_saturated ? CallResult::kClientCancelled : result;
}

CallResult BackendCall::OnAttemptEnded(CallResult result, std::optional<absl::StatusCode> code) {
  queue_time_ = MonotonicTime::InfiniteFuture();
  if (attempts_ != nullptr && attempts_->size() < kMaxLoggedAttempts) {
    attempts_->push_back({route().backend->name, DescribeAttemptResult(result, code),
                          attempt_start_time() - start_time(), Now() - attempt_start_time()});
  }
  return gate_ != nullptr ? LeaveGate(result, code) : result;
}

// --- The stream to the backend -------------------------------------------------------------------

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
  if (!is_open()) return LeaveQueueForIdleBackend();
  // A unary request is complete at once, and a unary response ends soon after it has begun.
  const absl::Duration age = Now() - attempt_start_time();
  const absl::Duration transfer_time = request_body().ended() ? age - first_data_delay() : age;
  if (gate_ != nullptr && (transfer_time > kMaxUnaryTransferTime || !CountsAsLoad(*gate_, age)))
    MarkAsStream();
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
  if (state == State::kQueued) {
    std::exchange(gate_, nullptr)->Leave(ticket_, Now());
    admission_.reset();
    admission_time_ = Now();
  } else if (state == State::kConnecting) {
    pool().connections.CancelRequest(route().backend->address, traffic_class(), this);
  } else if (state == State::kOpen) {
    // Frequent resets would retire the connection.
    if (!protocol().ExpectsEndOfStream() || request_sent_time_ == MonotonicTime::InfiniteFuture())
      connection_->session().Reset(this, reset_code);
    connection_->session().Detach(this);
  }
}

void BackendCall::OnRequestBodyChanged() {
  StartLatencyTimer();
  if (is_open()) connection_->session().Resume(this);
  protocol().OnRequestBodyChanged();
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
  owner().OnResponseData(bytes);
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
  if (protocol().is_renewal()) return ConnectionPool::TrafficClass::kRenewal;
  const bool long_lived = route().method_class == MethodClass::kStream ||
                          route().method_class == MethodClass::kMemberLocal;
  return long_lived ? ConnectionPool::TrafficClass::kLongLived
                    : ConnectionPool::TrafficClass::kUnary;
}

}  // namespace synod::balancer
