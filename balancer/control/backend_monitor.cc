#include "balancer/control/backend_monitor.h"

#include <grpcpp/client_context.h>
#include <grpcpp/create_channel.h>
#include <grpcpp/security/credentials.h>
#include <grpcpp/support/channel_arguments.h>
#include <grpcpp/support/client_callback.h>

#include <algorithm>
#include <atomic>
#include <utility>

#include "absl/synchronization/notification.h"
#include "absl/time/clock.h"
#include "balancer/control/fallback_address.h"
#include "balancer/control/from_proto.h"
#include "common/base/monotonic_time.h"
#include "common/etcd/continuation.h"
#include "common/etcd/metadata.h"
#include "common/grpc/credentials.h"
#include "common/net/socket.h"
#include "etcd/auth.grpc.pb.h"
#include "grpc/health/v1/health.grpc.pb.h"
#include "synod/cluster/v1/cluster.grpc.pb.h"

namespace synod::balancer {
namespace {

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

namespace health = grpc::health::v1;

class GrpcBackendMonitor final : public BackendMonitor {
 public:
  GrpcBackendMonitor(std::string address, const BackendMonitorOptions& options,
                     UpdateCallback on_update, const Clock* clock)
      : address_(std::move(address)),
        options_(options),
        on_update_([this, forward = std::move(on_update)](const auto& change) {
          if (cancellation_ == Cancellation::kStop) return;
          forward([&](ObservedBackend& observed) {
            change(observed);
            is_connected_ = observed.connected;
          });
        }),
        clock_(clock) {
    Reconnect();
    Tick();
  }

  ~GrpcBackendMonitor() override { cancellation_ = Cancellation::kStop; }

  void Tick() override {
    const MonotonicTime now = clock_->Monotonic();
    if (fallback_.Update(is_connected_, now)) Reconnect();
    if (received_since_tick_.exchange(false)) last_receive_time_ = now;
    if (now - last_receive_time_ > options_.idle_timeout) {
      Reconnect();
      last_receive_time_ = now;
    }
    if (!options_.access.user.empty()) MaybeRenewToken(now);
    if (ScheduleIfDue(view_stream_, now, options_.retry_interval, next_view_watch_time_)) {
      WatchView();
    }
    if (!supports_health_watch_) return;
    if (ScheduleIfDue(health_stream_, now, options_.retry_interval, next_health_watch_time_))
      WatchHealth();
  }

 private:
  // Why the monitor is canceling calls at the moment. Their status is CANCELLED in every case, so
  // the callbacks need this to decide what to report.
  enum class Cancellation {
    kNone,
    kReconnect,  // The backend has been silent, so it is reported as unreachable.
    kNewToken,   // The view stream restarts at once, so the backend stays connected.
    kStop,       // The monitor is being destroyed, so nothing is reported.
  };

  // Returns true if it is time to start a new RPC: `call` is null or has ended, and
  // `next_start_time` has passed. If so, also sets `next_start_time` to `now` + `interval`.
  template <class Call>
  static bool ScheduleIfDue(const std::unique_ptr<Call>& call, MonotonicTime now,
                            absl::Duration interval, MonotonicTime& next_start_time) {
    if (now < next_start_time || (call != nullptr && !call->ended())) return false;
    next_start_time = now + interval;
    return true;
  }

  // Cancels all calls and replaces the channel. Restarting the streams would not be enough: after a
  // period of packet loss, TCP may wait minutes to retransmit, so a new stream on the old
  // connection would stall too.
  void Reconnect() {
    cancellation_ = Cancellation::kReconnect;
    view_stream_.reset();
    health_stream_.reset();
    login_call_.reset();
    cancellation_ = Cancellation::kNone;
    supports_health_watch_ = true;  // Another server may have taken over the address.
    const auto channel = options_.access.Connect(address_, absl::Seconds(1), fallback_.address());
    cluster_stub_ = cluster::v1::Cluster::NewStub(channel);
    health_stub_ = health::Health::NewStub(channel);
    auth_stub_ = etcdserverpb::Auth::NewStub(channel);
  }

  // Logs in if the node omits the member list from its view because the balancer has no valid
  // credentials, or to obtain a voucher. Once the login succeeds, restarts the view stream with the
  // new token.
  void MaybeRenewToken(MonotonicTime now) {
    if (login_call_ != nullptr && login_call_->ended() && !new_token_.empty()) {
      token_ = std::exchange(new_token_, {});
      cancellation_ = Cancellation::kNewToken;
      view_stream_.reset();
      cancellation_ = Cancellation::kNone;
      needs_login_ = false;
      next_view_watch_time_ = now;
    }
    // A login is expensive for the node, so rejected credentials must wait for `login_interval`.
    // An unavailable node or an expired token is no reason to wait that long.
    if (may_repeat_login_.exchange(false))
      next_login_time_ = std::min(next_login_time_, now + options_.retry_interval);
    if (!needs_login_ ||
        !ScheduleIfDue(login_call_, now, options_.login_interval, next_login_time_))
      return;
    login_request_.set_name(options_.access.user);
    login_request_.set_password(options_.access.password);
    login_call_ = std::make_unique<PendingCall<etcdserverpb::AuthenticateResponse>>(
        [this](grpc::ClientContext* context, auto* response, auto on_end) {
          context->AddMetadata(etcd::kVoucherKey, "request");
          auth_stub_->async()->Authenticate(context, &login_request_, response,
                                            [this, context, on_end](const grpc::Status& status) {
                                              if (status.ok()) ReportVoucher(*context);
                                              on_end(status);
                                            });
        },
        options_.login_interval,
        [this](const grpc::Status& status, const auto& response) {
          new_token_ = response.token();
          may_repeat_login_ = status.error_code() == grpc::StatusCode::UNAVAILABLE;
        });
  }

  void ReportVoucher(const grpc::ClientContext& login) {
    has_current_voucher_ = true;
    const auto& headers = login.GetServerInitialMetadata();
    const auto found = headers.find(etcd::kVoucherKey);
    if (found == headers.end()) return;
    on_update_([&](ObservedBackend& observed) {
      observed.voucher.assign(found->second.data(), found->second.size());
      observed.voucher_receive_time = clock_->Monotonic();
    });
  }

  void WatchView() {
    view_request_.set_interval_ms(
        static_cast<uint32_t>(absl::ToInt64Milliseconds(options_.view_interval)));
    view_stream_ = std::make_unique<Subscription<cluster::v1::View>>(
        [this](grpc::ClientContext* context, grpc::ClientReadReactor<cluster::v1::View>* reactor) {
          if (!token_.empty()) context->AddMetadata(etcd::kTokenKey, token_);
          if (!options_.balancer_url.empty())
            context->AddMetadata(etcd::kBalancerUrlKey, options_.balancer_url);
          if (!options_.balancer_name.empty())
            context->AddMetadata(etcd::kBalancerNameKey, options_.balancer_name);
          cluster_stub_->async()->WatchView(context, &view_request_, reactor);
        },
        [this](const cluster::v1::View& message) {
          received_since_tick_ = true;
          const uint64_t key_id = voucher_key_id_.exchange(message.voucher_key_id());
          if (!message.issues_vouchers() || (key_id != 0 && key_id != message.voucher_key_id()))
            has_current_voucher_ = false;
          needs_login_ = message.has_restriction()
                             ? !message.restriction().starting()
                             : message.issues_vouchers() && !has_current_voucher_;
          if (!message.has_restriction() && !needs_login_) may_repeat_login_ = true;
          const MonotonicTime now = clock_->Monotonic();
          on_update_([&](ObservedBackend& observed) {
            observed.connected = true;
            observed.error.clear();
            observed.has_cluster_service = true;
            if (message.has_shard_map()) {
              observed.shard_map = std::make_shared<sharding::v1::ShardMap>(message.shard_map());
            } else if (message.shard_name().empty()) {
              observed.shard_map = nullptr;
            }
            observed.view = FromProto(message);
            observed.view_message = std::make_shared<cluster::v1::View>(message);
            observed.view_receive_time = now;
          });
        },
        [this](const grpc::Status& status) {
          if (cancellation_ == Cancellation::kNewToken) return;
          has_current_voucher_ = false;  // The node may return with another signing key.
          received_since_tick_ = true;
          on_update_([&](ObservedBackend& observed) {
            observed.has_cluster_service = status.error_code() != grpc::StatusCode::UNIMPLEMENTED;
            if (observed.has_cluster_service) {
              MarkDisconnected(status, observed);
            } else {
              observed.connected = true;
              observed.error.clear();
            }
          });
        });
  }

  void WatchHealth() {
    health_stream_ = std::make_unique<Subscription<health::HealthCheckResponse>>(
        [this](grpc::ClientContext* context,
               grpc::ClientReadReactor<health::HealthCheckResponse>* reactor) {
          health_stub_->async()->Watch(context, &health_request_, reactor);
        },
        [this](const health::HealthCheckResponse& response) {
          const bool is_serving = response.status() == health::HealthCheckResponse::SERVING;
          ReportHealth(is_serving ? Health::kServing : Health::kNotServing);
        },
        [this](const grpc::Status& status) {
          supports_health_watch_ = status.error_code() != grpc::StatusCode::UNIMPLEMENTED;
          ReportHealth(Health::kUnknown);
        });
  }

  // Only the view stream determines whether the node is connected.
  void ReportHealth(Health state) {
    on_update_([state](ObservedBackend& observed) { observed.health = state; });
  }

  void MarkDisconnected(const grpc::Status& status, ObservedBackend& observed) const {
    const bool reconnecting = cancellation_ == Cancellation::kReconnect;
    observed.connected = false;
    observed.unreachable = reconnecting || IndicatesUnreachable(status);
    observed.error = reconnecting ? "not responding; reconnecting" : DescribeError(status);
  }

  const std::string address_;
  const BackendMonitorOptions options_;
  const UpdateCallback on_update_;
  const Clock* const clock_;
  FallbackAddress fallback_{address_, options_.addresses};
  std::atomic<bool> is_connected_{false};
  std::unique_ptr<cluster::v1::Cluster::Stub> cluster_stub_;
  std::unique_ptr<health::Health::Stub> health_stub_;
  std::unique_ptr<etcdserverpb::Auth::Stub> auth_stub_;

  etcdserverpb::AuthenticateRequest login_request_;
  std::string token_;
  std::string new_token_;  // Set by login_call_. Must not be read until that call ends.
  std::atomic<bool> may_repeat_login_{false};
  std::atomic<bool> needs_login_{false};
  std::atomic<bool> has_current_voucher_{false};
  std::atomic<uint64_t> voucher_key_id_{0};
  MonotonicTime next_login_time_ = MonotonicTime::InfinitePast();

  cluster::v1::WatchViewRequest view_request_;
  health::HealthCheckRequest health_request_;
  std::atomic<Cancellation> cancellation_{Cancellation::kNone};
  std::atomic<bool> supports_health_watch_{true};
  std::atomic<bool> received_since_tick_{true};  // Cleared by each Tick().
  MonotonicTime last_receive_time_;
  MonotonicTime next_view_watch_time_ = MonotonicTime::InfinitePast();
  MonotonicTime next_health_watch_time_ = MonotonicTime::InfinitePast();

  // Declared last so that they are destroyed before the members that their callbacks use.
  std::unique_ptr<Subscription<cluster::v1::View>> view_stream_;
  std::unique_ptr<Subscription<health::HealthCheckResponse>> health_stream_;
  std::unique_ptr<PendingCall<etcdserverpb::AuthenticateResponse>> login_call_;
};

}  // namespace

std::unique_ptr<BackendMonitor> BackendMonitor::Start(const std::string& address,
                                                      const BackendMonitorOptions& options,
                                                      UpdateCallback on_update,
                                                      const Clock* clock) {
  return std::make_unique<GrpcBackendMonitor>(address, options, std::move(on_update), clock);
}

std::shared_ptr<grpc::ChannelCredentials> BackendCredentials::ForGrpc() const {
  std::call_once(grpc_once_, [this] { grpc_credentials_ = ChannelCredentials(files_); });
  return grpc_credentials_;
}

std::shared_ptr<grpc::Channel> BackendAccess::Connect(const std::string& address,
                                                      absl::Duration timeout,
                                                      const std::string& resolved_address) const {
  grpc::ChannelArguments arguments;
  arguments.SetMaxReceiveMessageSize(64 << 20);  // For a large registry.
  if (credentials != nullptr && (!tls_server_name.empty() || !resolved_address.empty())) {
    arguments.SetSslTargetNameOverride(TlsServerName(address, tls_server_name));
  }
  if (!authority.empty() || !resolved_address.empty())
    arguments.SetString(GRPC_ARG_DEFAULT_AUTHORITY, authority.empty() ? address : authority);
  // Keep the backoff short so that a restarted node is detected within a second. Use a local
  // subchannel pool so that two monitors of the same node use separate connections and fail
  // independently.
  arguments.SetInt(GRPC_ARG_INITIAL_RECONNECT_BACKOFF_MS, 100);
  arguments.SetInt(GRPC_ARG_MIN_RECONNECT_BACKOFF_MS,
                   static_cast<int>(absl::ToInt64Milliseconds(std::min(timeout, absl::Hours(1)))));
  arguments.SetInt(GRPC_ARG_MAX_RECONNECT_BACKOFF_MS, 1000);
  arguments.SetInt(GRPC_ARG_USE_LOCAL_SUBCHANNEL_POOL, 1);
  // Ignore the HTTP proxy environment variables, because forwarded calls do not use them either.
  arguments.SetInt(GRPC_ARG_ENABLE_HTTP_PROXY, 0);
  arguments.SetInt(GRPC_ARG_SERVICE_CONFIG_DISABLE_RESOLUTION, 1);
  return grpc::CreateCustomChannel(
      resolved_address.empty() ? address : resolved_address,
      credentials ? credentials->ForGrpc() : grpc::InsecureChannelCredentials(), arguments);
}

}  // namespace synod::balancer
