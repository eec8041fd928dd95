#include "balancer/control/backend_monitor.h"

#include <grpcpp/create_channel.h>
#include <grpcpp/security/credentials.h>
#include <grpcpp/support/channel_arguments.h>

#include <atomic>
#include <optional>
#include <string>
#include <utility>

#include "balancer/control/from_proto.h"
#include "balancer/control/subscription.h"
#include "common/etcd/metadata.h"
#include "common/net/socket.h"
#include "etcd/auth.grpc.pb.h"
#include "grpc/health/v1/health.grpc.pb.h"
#include "synod/cluster/v1/cluster.grpc.pb.h"

namespace synod::balancer {
namespace {

namespace health = grpc::health::v1;

std::shared_ptr<grpc::Channel> Connect(const std::string& address,
                                       const std::shared_ptr<grpc::ChannelCredentials>& credentials,
                                       absl::string_view dns_name) {
  grpc::ChannelArguments arguments;
  if (credentials != nullptr && !dns_name.empty()) {
    arguments.SetSslTargetNameOverride(TlsServerName(address, dns_name));
  }
  // Keep the backoff short so that a restarted node is detected within a second. Use a local
  // subchannel pool so that two monitors of the same node do not share a connection and fail
  // together.
  arguments.SetInt(GRPC_ARG_INITIAL_RECONNECT_BACKOFF_MS, 100);
  arguments.SetInt(GRPC_ARG_MIN_RECONNECT_BACKOFF_MS, 1000);
  arguments.SetInt(GRPC_ARG_MAX_RECONNECT_BACKOFF_MS, 1000);
  arguments.SetInt(GRPC_ARG_USE_LOCAL_SUBCHANNEL_POOL, 1);
  // Ignore proxy environment variables, as the data plane does.
  arguments.SetInt(GRPC_ARG_ENABLE_HTTP_PROXY, 0);
  arguments.SetInt(GRPC_ARG_SERVICE_CONFIG_DISABLE_RESOLUTION, 1);
  return grpc::CreateCustomChannel(
      address, credentials ? credentials : grpc::InsecureChannelCredentials(), arguments);
}

class GrpcBackendMonitor final : public BackendMonitor {
 public:
  GrpcBackendMonitor(std::string address, const BackendMonitorOptions& options,
                     std::shared_ptr<grpc::ChannelCredentials> credentials, Observe observe,
                     const Clock* clock)
      : address_(std::move(address)),
        options_(options),
        credentials_(std::move(credentials)),
        observe_(std::move(observe)),
        clock_(clock) {
    Reconnect();
    Tick();
  }

  void Tick() override {
    const absl::Duration now = clock_->Monotonic();
    if (received_.exchange(false)) last_received_at_ = now;
    if (now - last_received_at_ > options_.idle_timeout) {
      Reconnect();
      last_received_at_ = now;
    }
    if (!options_.user.empty()) RenewToken(now);
    if (!options_.generic && Due(view_stream_, now, options_.retry_interval, view_due_)) {
      WatchView();
    }
    if ((options_.generic || !has_watch_) &&
        Due(check_, now, options_.check_interval, check_due_)) {
      CheckHealth();
    }
    if (has_watch_ && Due(health_stream_, now, options_.retry_interval, health_due_)) WatchHealth();
  }

 private:
  // Returns true if `call` is null or has finished and `due` has passed. In that case, sets `due`
  // to `interval` from now.
  template <class Call>
  static bool Due(const std::unique_ptr<Call>& call, absl::Duration now, absl::Duration interval,
                  absl::Duration& due) {
    if (now < due || (call != nullptr && !call->ended())) return false;
    due = now + interval;
    return true;
  }

  // Replaces the channel. This also recovers from a period of packet loss, after which TCP may wait
  // minutes to retransmit and a new stream on the old connection would stall too.
  void Reconnect() {
    reconnecting_ = true;
    view_stream_.reset();
    health_stream_.reset();
    check_.reset();
    login_.reset();
    reconnecting_ = false;
    const auto channel = Connect(address_, credentials_, options_.dns_name);
    cluster_ = cluster::v1::Cluster::NewStub(channel);
    health_ = health::Health::NewStub(channel);
    auth_ = etcdserverpb::Auth::NewStub(channel);
  }

  // Authenticates if the view is restricted, and restarts the view stream with the new token.
  void RenewToken(absl::Duration now) {
    if (login_ != nullptr && login_->ended() && !new_token_.empty()) {
      token_ = std::exchange(new_token_, {});
      replacing_view_ = true;
      view_stream_.reset();
      replacing_view_ = false;
      needs_login_ = false;
      view_due_ = now;
    }
    if (!needs_login_ || !Due(login_, now, options_.login_interval, login_due_)) return;
    login_request_.set_name(std::string(options_.user));
    login_request_.set_password(std::string(options_.password));
    login_ = std::make_unique<PendingCall<etcdserverpb::AuthenticateResponse>>(
        [this](grpc::ClientContext* context, auto* response, auto on_end) {
          auth_->async()->Authenticate(context, &login_request_, response, std::move(on_end));
        },
        options_.login_interval,
        [this](const grpc::Status&, const auto& response) { new_token_ = response.token(); });
  }

  void WatchView() {
    view_request_.set_interval_ms(
        static_cast<uint32_t>(absl::ToInt64Milliseconds(options_.view_interval)));
    view_stream_ = std::make_unique<Subscription<cluster::v1::View>>(
        [this](grpc::ClientContext* context, grpc::ClientReadReactor<cluster::v1::View>* reactor) {
          if (!token_.empty()) context->AddMetadata(etcd::kTokenKey, token_);
          cluster_->async()->WatchView(context, &view_request_, reactor);
        },
        [this](const cluster::v1::View& message) {
          received_ = true;
          needs_login_ = message.has_restriction() && !message.restriction().starting();
          const absl::Duration now = clock_->Monotonic();
          observe_([&](ObservedBackend& observed) {
            observed.connected = true;
            observed.error.clear();
            observed.has_cluster_service = true;
            observed.view = FromProto(message);
            observed.received_at = now;
          });
        },
        [this](const grpc::Status& status) {
          if (replacing_view_) return;
          received_ = true;
          observe_([&](ObservedBackend& observed) {
            observed.has_cluster_service = status.error_code() != grpc::StatusCode::UNIMPLEMENTED;
            observed.connected = !observed.has_cluster_service;
            observed.error = observed.connected ? "" : DisconnectReason(status);
          });
        });
  }

  void WatchHealth() {
    health_stream_ = std::make_unique<Subscription<health::HealthCheckResponse>>(
        [this](grpc::ClientContext* context,
               grpc::ClientReadReactor<health::HealthCheckResponse>* reactor) {
          health_->async()->Watch(context, &health_request_, reactor);
        },
        [this](const health::HealthCheckResponse& response) { Report(response); },
        [this](const grpc::Status& status) {
          if (status.error_code() == grpc::StatusCode::UNIMPLEMENTED) {
            has_watch_ = false;
          } else {
            ReportUnreachable(status);
          }
        });
  }

  void CheckHealth() {
    check_ = std::make_unique<PendingCall<health::HealthCheckResponse>>(
        [this](grpc::ClientContext* context, health::HealthCheckResponse* response, auto on_end) {
          health_->async()->Check(context, &health_request_, response, std::move(on_end));
        },
        options_.check_timeout,
        [this](const grpc::Status& status, const health::HealthCheckResponse& response) {
          // In cluster mode, only the view stream resets the idle timeout.
          if (options_.generic && status.error_code() != grpc::StatusCode::DEADLINE_EXCEEDED) {
            received_ = true;
          }
          if (status.ok()) {
            Report(response);
          } else if (status.error_code() == grpc::StatusCode::UNIMPLEMENTED) {
            ReportHealth(std::nullopt);
          } else {
            ReportUnreachable(status);
          }
        });
  }

  void Report(const health::HealthCheckResponse& response) {
    ReportHealth(response.status() == health::HealthCheckResponse::SERVING ? Health::kServing
                                                                           : Health::kNotServing);
  }

  // `state` is nullopt if the backend responded but does not implement health checks.
  void ReportHealth(std::optional<Health> state) {
    observe_([&](ObservedBackend& observed) {
      if (state) observed.health = *state;
      // In cluster mode, the view stream determines whether the node is connected.
      if (!options_.generic) return;
      observed.connected = true;
      observed.timed_out = false;
      observed.error.clear();
    });
  }

  void ReportUnreachable(const grpc::Status& status) {
    observe_([&](ObservedBackend& observed) {
      observed.health = Health::kUnknown;
      if (!options_.generic) return;
      observed.connected = false;
      observed.timed_out =
          reconnecting_ || status.error_code() == grpc::StatusCode::DEADLINE_EXCEEDED;
      observed.error = DisconnectReason(status);
    });
  }

  std::string DisconnectReason(const grpc::Status& status) const {
    return reconnecting_ ? "not responding; reconnecting" : DescribeError(status);
  }

  const std::string address_;
  const BackendMonitorOptions options_;
  const std::shared_ptr<grpc::ChannelCredentials> credentials_;
  const Observe observe_;
  const Clock* const clock_;
  std::unique_ptr<cluster::v1::Cluster::Stub> cluster_;
  std::unique_ptr<health::Health::Stub> health_;
  std::unique_ptr<etcdserverpb::Auth::Stub> auth_;

  etcdserverpb::AuthenticateRequest login_request_;
  std::string token_;
  std::string new_token_;  // Owned by login_ until that call finishes.
  std::atomic<bool> needs_login_{false};
  std::atomic<bool> replacing_view_{false};
  absl::Duration login_due_ = -absl::InfiniteDuration();

  cluster::v1::WatchViewRequest view_request_;
  const health::HealthCheckRequest health_request_;  // An empty name means the whole server.
  std::atomic<bool> has_watch_{true};
  std::atomic<bool> received_{true};       // Cleared by each Tick().
  std::atomic<bool> reconnecting_{false};  // Set while Reconnect() cancels calls.
  absl::Duration last_received_at_;
  absl::Duration view_due_ = -absl::InfiniteDuration();
  absl::Duration health_due_ = -absl::InfiniteDuration();
  absl::Duration check_due_ = -absl::InfiniteDuration();

  // Declared last so that they are destroyed before the members that their callbacks use.
  std::unique_ptr<Subscription<cluster::v1::View>> view_stream_;
  std::unique_ptr<Subscription<health::HealthCheckResponse>> health_stream_;
  std::unique_ptr<PendingCall<health::HealthCheckResponse>> check_;
  std::unique_ptr<PendingCall<etcdserverpb::AuthenticateResponse>> login_;
};

}  // namespace

std::unique_ptr<BackendMonitor> BackendMonitor::Start(
    const std::string& address, const BackendMonitorOptions& options,
    std::shared_ptr<grpc::ChannelCredentials> credentials, Observe observe, const Clock* clock) {
  return std::make_unique<GrpcBackendMonitor>(address, options, std::move(credentials),
                                              std::move(observe), clock);
}

}  // namespace synod::balancer
