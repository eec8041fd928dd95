#include "balancer/control/health_checker.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "balancer/failover/call_result.h"
#include "common/base/backoff.h"
#include "common/base/escaping.h"
#include "common/base/lifetime_guard.h"
#include "common/grpc/grpc_headers.h"
#include "common/grpc/message_reader.h"
#include "common/http/client_connection.h"
#include "common/net/dialer.h"
#include "common/thread/thread.h"
#include "grpc/health/v1/health.pb.h"

namespace synod::balancer {
namespace {

using grpc::health::v1::HealthCheckResponse;

// Connections are opened in batches. If thousands of TLS handshakes began at once, all of them
// would time out.
constexpr size_t kDialBatchSize = 32;
constexpr absl::Duration kDialBatchInterval = absl::Milliseconds(2);
// A backend that is down is checked at least this often, so that its return is noticed soon.
constexpr absl::Duration kMaxRecheckDelay = absl::Seconds(1);
// After the process has run out of descriptors, checks keep fewer connections for this long.
constexpr absl::Duration kShortageTime = absl::Minutes(1);
constexpr int kHealthResolverThreads = 16;  // A few lookups that hang must not block the others.
constexpr size_t kMaxHealthResponseBytes = 64 << 10;
constexpr size_t kMaxHealthErrorBytes = 300;

HeaderList HealthCheckHeaders(const std::string& address, const BackendMonitorOptions& options) {
  const BackendAccess& access = options.access;
  const bool uses_tls = access.credentials != nullptr;
  std::string authority = access.authority;
  // A server may require the name of the TLS handshake.
  if (authority.empty() && uses_tls && !access.tls_server_name.empty())
    authority = TlsServerName(address, access.tls_server_name);

  HeaderList headers;
  headers.Add(":method", "POST");
  headers.Add(":scheme", uses_tls ? "https" : "http");
  headers.Add(":path", "/grpc.health.v1.Health/Check");
  headers.Add(":authority", authority.empty() ? address : authority);
  headers.Add("te", "trailers");
  headers.Add("content-type", "application/grpc");
  headers.Add("grpc-timeout", FormatGrpcTimeout(options.health_check.timeout));
  for (const auto& [key, value] : options.health_check.metadata)
    headers.Add(key, key.ends_with("-bin") ? absl::Base64Escape(value) : value);
  if (!headers.Has("user-agent")) headers.Add("user-agent", "synod-balancer");
  return headers;
}

}  // namespace

// One check on the wire. GrpcClientCall is not used, because it reports every HTTP error alike.
class HealthCall final : public Http2Stream {
 public:
  // Receives whether the backend is serving. May delete the call.
  using Callback = std::function<void(absl::StatusOr<bool> is_serving, bool was_refused)>;

  HealthCall(Http2Session* session, const std::string& service, Callback on_done)
      : session_(*session), on_done_(std::move(on_done)) {
    grpc::health::v1::HealthCheckRequest request;
    request.set_service(service);
    body.Append(GrpcFrame(request));
    body.End(HeaderList());
  }

 private:
  void OnHeaders(HeaderList&& headers, bool end_stream) override {
    const absl::string_view http_status = headers.Get(":status");
    // An ingress in front of a backend may respond without a gRPC status.
    if (http_status != "200" && !headers.Has("grpc-status")) {
      return Fail({FindStatusCode(headers).value_or(absl::StatusCode::kUnknown),
                   absl::StrCat("HTTP status ", http_status)});
    }
    if (end_stream) return OnEnd(std::move(headers));
    if (!reader_.SetEncoding(headers.Get("grpc-encoding")))
      Fail(absl::InternalError("the response has an unknown grpc-encoding"));
  }

  void OnData(absl::string_view bytes) override {
    session_.Release(this, bytes.size());
    if (status_) return;
    const absl::Status status = reader_.Read(bytes, [this](absl::string_view message) {
      HealthCheckResponse response;
      if (response.ParseFromArray(message.data(), static_cast<int>(message.size())))
        is_serving_ = response.status() == HealthCheckResponse::SERVING;
    });
    if (!status.ok()) Fail(absl::UnknownError(status.message()));
  }

  void OnEnd(HeaderList&& trailers) override {
    if (status_) return;
    status_.emplace(
        ParseGrpcStatus(trailers.Get("grpc-status")).value_or(absl::StatusCode::kUnknown),
        PercentDecode(trailers.Get("grpc-message")));
  }

  void OnHeadersTooLarge() override { Fail(absl::UnknownError("the headers are too large")); }
  void OnSent(size_t) override {}
  void OnSendComplete() override {}

  void OnClose(const StreamEnd& end) override {
    const Callback on_done = std::move(on_done_);
    if (!status_) {
      return on_done(absl::UnavailableError(end.connection_lost ? end.reason : "stream reset"),
                     end.unprocessed);
    }
    if (!status_->ok()) return on_done(*status_, /*was_refused=*/false);
    if (is_serving_) return on_done(*is_serving_, /*was_refused=*/false);
    on_done(absl::UnimplementedError("the response has no health status"), /*was_refused=*/false);
  }

  void Fail(absl::Status status) {
    if (status_) return;
    status_ = std::move(status);
    session_.Reset(this, NGHTTP2_CANCEL);
  }

  Http2Session& session_;
  Callback on_done_;
  GrpcMessageReader reader_{kMaxHealthResponseBytes};
  std::optional<absl::Status> status_;
  std::optional<bool> is_serving_;
};

// The checks of one backend. There is at most one check and one connection at a time.
class HealthChecker::Probe final : private ClientConnection::Observer {
 public:
  Probe(HealthChecker* checker, const Handle* handle, const std::string& address,
        std::shared_ptr<const BackendMonitorOptions> options,
        BackendMonitor::UpdateCallback on_update)
      : checker_(*checker),
        loop_(checker->loop_),
        handle_(handle),
        address_(address),
        options_(std::move(options)),
        check_(options_->health_check),
        on_update_(std::move(on_update)),
        dialer_(&loop_, MakeDialerOptions(), std::bind_front(&Probe::OnDialed, this)),
        recheck_delay_(std::min(options_->retry_interval, kMaxRecheckDelay), kMaxRecheckDelay) {}

  ~Probe() override {
    loop_.CancelTimer(timer_);
    is_checking_ = false;
    Disconnect();
  }

  void Begin() {
    if (connection_ != nullptr && connection_->state() >= ClientConnection::State::kRetired)
      Disconnect();
    if (connection_ == nullptr && dialer_.pending_attempts() == 0) {
      awaits_dial_ = true;
      return checker_.QueueDial(handle_);
    }
    StartDeadline();
    if (connection_ != nullptr && connection_->established()) Send();
  }

  // The time in the checker's queue does not count against the backend.
  void Dial() {
    if (!std::exchange(awaits_dial_, false)) return;
    StartDeadline();
    dialer_.Dial();
  }

 private:
  DialerOptions MakeDialerOptions() const {
    const BackendAccess& access = options_->access;
    DialerOptions dialer{.host_port = address_,
                         .tls = access.credentials ? access.credentials->context().get() : nullptr,
                         .tls_server_name = TlsServerName(address_, access.tls_server_name),
                         .resolver_pool = &checker_.resolver_};
    if (options_->addresses == nullptr) return dialer;
    dialer.resolver = [memory = options_->addresses](const std::string& name) {
      return memory->Lookup(name).addresses;
    };
    dialer.reuses_addresses = false;  // The memory knows whether the backend is still there.
    return dialer;
  }

  void StartDeadline() {
    is_checking_ = true;
    start_time_ = loop_.now();
    timer_ = loop_.AddTimer(check_.timeout, [this] { OnDeadline(); });
  }

  void OnDeadline() {
    const bool is_resolving = dialer_.pending_attempts() > 0;
    is_checking_ = false;
    // After packet loss, TCP may wait minutes to retransmit. A connection that had to wait for a
    // slow lookup is kept, or else it might never get enough time.
    if (call_ != nullptr || loop_.now() - dial_time_ >= check_.timeout / 2) Disconnect();
    Finish(absl::DeadlineExceededError(
        absl::StrCat(is_resolving ? "no result of the DNS lookup" : "no response", " within ",
                     absl::FormatDuration(check_.timeout))));
  }

  void OnDialed(Dialer::Result transport) {
    // The balancer's own lack of descriptors says nothing about the backend.
    if (absl::IsResourceExhausted(transport.status()) && is_checking_) {
      checker_.OnDescriptorShortage();
      return ScheduleNext(options_->retry_interval);
    }
    if (!transport.ok()) return OnConnectFailed(transport.status().message());
    // The check must time out first, or a paused backend would look like one that is gone.
    const ClientConnectionOptions options{.connect_timeout = 10 * check_.timeout};
    ClientConnection::Observer* const observer = this;
    connection_ =
        std::make_unique<ClientConnection>(&loop_, *std::move(transport), options, observer);
    ++checker_.connection_count_;
    dial_time_ = loop_.now();
    connection_->Start();
  }

  void OnReady() override {
    dialer_.RecordSuccess();
    if (is_checking_) Send();
  }

  void OnConnectionClosed(ClientConnection* connection, absl::string_view reason) override {
    loop_.DeleteLater(std::move(connection_));
    --checker_.connection_count_;
    if (!connection->established()) OnConnectFailed(reason);
  }

  void OnConnectFailed(absl::string_view reason) {
    if (!is_checking_) return;
    if (dialer_.RecordFailure()) return dialer_.DialNextAddress();
    Finish(absl::UnavailableError(reason));
  }

  // Precondition: no check is running, and the caller is not a callback of the connection.
  void Disconnect() {
    if (connection_ == nullptr) return;
    if (call_ != nullptr) connection_->session().Detach(call_.get());
    connection_->session().Close("the connection is no longer needed");
    call_ = nullptr;
  }

  void Send() {
    call_ = std::make_unique<HealthCall>(&connection_->session(), check_.service,
                                         std::bind_front(&Probe::OnCallDone, this));
    if (connection_->Submit(HealthCheckHeaders(address_, *options_), call_.get())) return;
    OnCallDone(absl::UnavailableError("the connection is closing"), /*was_refused=*/true);
  }

  void OnCallDone(absl::StatusOr<bool> is_serving, bool was_refused) {
    call_ = nullptr;
    if (was_refused || checker_.HasTooManyConnections()) connection_->Retire();
    // Servers end old connections routinely, and a check may cross their notice.
    is_repeated_ = was_refused && !is_repeated_;
    if (is_repeated_) return ScheduleNext(absl::ZeroDuration());
    Finish(is_serving);
  }

  void Finish(const absl::StatusOr<bool>& is_serving) {
    const std::optional<Health> health = Interpret(is_serving);
    if (health) {
      remaining_failures_ = check_.failures;
      recheck_delay_.Reset();
      ReportHealth(*health);
      return ScheduleNext(check_.interval);
    }

    // After a failure, check sooner, in order to confirm it or to notice the recovery.
    if (remaining_failures_ > 0) --remaining_failures_;
    if (remaining_failures_ == 0) ReportFailure(is_serving.status());
    ScheduleNext(std::min(check_.interval, remaining_failures_ > 0 ? options_->retry_interval
                                                                   : recheck_delay_.Next()));
  }

  void ScheduleNext(absl::Duration interval) {
    is_checking_ = false;
    loop_.CancelTimer(timer_);
    timer_ = loop_.AddTimer(std::max(start_time_ + interval - loop_.now(), absl::ZeroDuration()),
                            [this] { Begin(); });
  }

  // Returns nullopt if the check has failed, and kUnknown if the backend has rejected it.
  std::optional<Health> Interpret(const absl::StatusOr<bool>& is_serving) {
    switch (is_serving.status().code()) {
      case absl::StatusCode::kOk:
        has_health_service_ = true;
        return *is_serving ? Health::kServing : Health::kNotServing;
      case absl::StatusCode::kDeadlineExceeded:
      case absl::StatusCode::kUnavailable:
        has_health_service_ = false;  // Another server may take over the address.
        return std::nullopt;
      case absl::StatusCode::kCancelled:
      case absl::StatusCode::kInternal:
        return std::nullopt;
      case absl::StatusCode::kNotFound:
        return check_.service.empty() ? Health::kUnknown : Health::kServiceUnknown;
      case absl::StatusCode::kUnknown:
        // This is a plain error, either from the health service or from a token check before it.
        return has_health_service_ ? Health::kNotServing : Health::kUnknown;
      default:
        return Health::kUnknown;
    }
  }

  void ReportHealth(Health health) {
    reported_failure_ = absl::OkStatus();
    if (std::exchange(reported_health_, health) == health) return;
    on_update_([health](ObservedBackend& observed) {
      observed.health = health;
      observed.connected = true;
      observed.timed_out = false;
      observed.error.clear();
    });
  }

  void ReportFailure(const absl::Status& status) {
    const bool was_connected = std::exchange(reported_health_, std::nullopt).has_value();
    if (std::exchange(reported_failure_, status) == status) return;
    // A server cancels its calls when it shuts down.
    const bool is_unreachable = !absl::IsCancelled(status);
    const bool timed_out = absl::IsDeadlineExceeded(status);
    // Another server may take over the addresses of the backend's name.
    if (was_connected && is_unreachable && !timed_out && options_->addresses != nullptr)
      options_->addresses->Forget(address_);
    const std::string cause = EscapeForDisplay(status.message().substr(0, kMaxHealthErrorBytes));
    on_update_([&](ObservedBackend& observed) {
      observed.health = Health::kUnknown;
      observed.connected = false;
      observed.unreachable = is_unreachable;
      observed.timed_out = timed_out;
      observed.error = is_unreachable ? "cannot be reached: " + cause : "the connection was closed";
    });
  }

  HealthChecker& checker_;
  EventLoop& loop_;
  const Handle* const handle_;
  const std::string address_;
  const std::shared_ptr<const BackendMonitorOptions> options_;
  const HealthCheckOptions& check_;
  const BackendMonitor::UpdateCallback on_update_;

  Dialer dialer_;
  std::unique_ptr<ClientConnection> connection_;
  std::unique_ptr<HealthCall> call_;
  EventLoop::TimerId timer_;  // The deadline of the running check, or the start of the next one.
  MonotonicTime dial_time_;
  MonotonicTime start_time_;
  bool awaits_dial_ = false;
  bool is_checking_ = false;
  bool is_repeated_ = false;

  Backoff recheck_delay_;
  int remaining_failures_ = 0;
  bool has_health_service_ = false;  // The server has returned a health status.
  std::optional<Health> reported_health_;
  absl::Status reported_failure_;
};

// Owns a probe from another thread. The loop runs tasks in order, so a probe is removed before a
// new handle at the same address can add one.
class HealthChecker::Handle final : public BackendMonitor {
 public:
  Handle(HealthChecker* checker, const std::string& address,
         std::shared_ptr<const BackendMonitorOptions> options, UpdateCallback on_update)
      : checker_(checker) {
    if (!options->health_check.enabled) {
      on_update([](ObservedBackend& observed) {
        observed = ObservedBackend();
        observed.connected = true;
      });
      return;
    }
    const UpdateCallback guarded = [token = lifetime_.token(),
                                    forward = std::move(on_update)](const auto& change) {
      token.RunIfAlive([&] { forward(change); });
    };
    checker->loop_.Post([checker, handle = this, address, options = std::move(options), guarded] {
      std::unique_ptr<Probe>& probe = checker->probes_[handle];
      probe = std::make_unique<Probe>(checker, handle, address, options, guarded);
      probe->Begin();
    });
  }

  ~Handle() override {
    checker_->loop_.Post([checker = checker_, handle = this] { checker->probes_.erase(handle); });
  }

  void Tick() override {}

 private:
  HealthChecker* const checker_;
  LifetimeGuard lifetime_;
};

HealthChecker::HealthChecker(size_t max_idle_connections)
    : max_idle_connections_(max_idle_connections),
      // Each probe has at most one pending lookup.
      resolver_("resolver", kHealthResolverThreads, /*max_tasks=*/SIZE_MAX),
      thread_(StartThread("health-checks", [this] { loop_.Run(); })) {}

HealthChecker::~HealthChecker() {
  loop_.Post([this] {
    probes_.clear();
    loop_.Stop();
  });
  thread_.join();
}

std::unique_ptr<BackendMonitor> HealthChecker::Monitor(
    const std::string& address, std::shared_ptr<const BackendMonitorOptions> options,
    BackendMonitor::UpdateCallback on_update) {
  return std::make_unique<Handle>(this, address, std::move(options), std::move(on_update));
}

void HealthChecker::OnDescriptorShortage() {
  if (loop_.now() >= shortage_end_time_) shortage_connections_ = connection_count_ / 2;
  shortage_end_time_ = loop_.now() + kShortageTime;
}

bool HealthChecker::HasTooManyConnections() const {
  return connection_count_ >
         (loop_.now() < shortage_end_time_ ? shortage_connections_ : max_idle_connections_);
}

void HealthChecker::QueueDial(const Handle* handle) {
  dial_queue_.push_back(handle);
  if (!std::exchange(has_dial_timer_, true))
    loop_.AddTimer(absl::ZeroDuration(), [this] { DialBatch(); });
}

void HealthChecker::DialBatch() {
  has_dial_timer_ = !dial_queue_.empty();
  if (!has_dial_timer_) return;
  for (size_t i = 0; i < kDialBatchSize && !dial_queue_.empty(); ++i) {
    const auto found = probes_.find(dial_queue_.front());
    dial_queue_.pop_front();
    if (found != probes_.end()) found->second->Dial();
  }
  loop_.AddTimer(kDialBatchInterval, [this] { DialBatch(); });
}

}  // namespace synod::balancer
