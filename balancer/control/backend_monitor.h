// Monitors one Synod node. The monitor receives the node's view of the cluster from a WatchView
// stream, and tracks the node's health with grpc.health.v1.Health.Watch. It reconnects if it
// receives no view within the idle timeout. For generic backends, see health_checker.h.
//
// Thread safety: Tick() and the destructor must be called from the same thread. That thread must
// not hold any lock that the UpdateCallback acquires.
#ifndef SYNOD_BALANCER_CONTROL_BACKEND_MONITOR_H_
#define SYNOD_BALANCER_CONTROL_BACKEND_MONITOR_H_

#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <utility>

#include "absl/time/time.h"
#include "balancer/control/core/observed.h"
#include "common/base/clock.h"
#include "common/net/address_memory.h"
#include "common/tls/tls_context.h"

namespace grpc {
class Channel;
class ChannelCredentials;
}  // namespace grpc

namespace synod::balancer {

// The TLS files of one or more pools, as loaded. Thread-safe.
class BackendCredentials {
 public:
  BackendCredentials(TlsFiles files, std::shared_ptr<TlsContext> context)
      : files_(std::move(files)), context_(std::move(context)) {}

  const std::shared_ptr<TlsContext>& context() const { return context_; }
  // These credentials are created on first use, because the gRPC library runs a thread for each.
  std::shared_ptr<grpc::ChannelCredentials> ForGrpc() const;

 private:
  const TlsFiles files_;
  const std::shared_ptr<TlsContext> context_;
  mutable std::once_flag grpc_once_;
  mutable std::shared_ptr<grpc::ChannelCredentials> grpc_credentials_;
};

// How the control plane connects and logs in to the backends of a pool.
struct BackendAccess {
  bool operator==(const BackendAccess&) const = default;

  // Returns a channel with a connection of its own. `timeout` limits each connection attempt.
  // If `resolved_address` is set, it is dialed instead of looking up the host of `address`.
  std::shared_ptr<grpc::Channel> Connect(const std::string& address,
                                         absl::Duration timeout = absl::Seconds(1),
                                         const std::string& resolved_address = "") const;

  std::shared_ptr<const BackendCredentials> credentials = {};  // Null disables TLS.
  std::string tls_server_name = {};                            // See BackendTls::server_name.
  // If `user` is not empty, the balancer authenticates whenever a node requires it.
  std::string user = {};
  std::string password = {};
  std::string authority = {};  // See BackendTls::authority.
};

struct HealthCheckOptions {
  bool operator==(const HealthCheckOptions&) const = default;

  bool enabled = true;       // If false, a generic backend always counts as healthy.
  std::string service = {};  // Empty for the whole server.
  std::map<std::string, std::string> metadata = {};
  absl::Duration interval = absl::Seconds(1);
  absl::Duration timeout = absl::Seconds(1);
  int failures = 3;  // Consecutive failed checks after which a healthy backend is down.
};

struct BackendMonitorOptions {
  bool operator==(const BackendMonitorOptions&) const = default;

  BackendAccess access = {};
  HealthCheckOptions health_check = {};
  std::string balancer_url = {};   // Announced to nodes as etcd::kBalancerUrlKey, unless empty.
  std::string balancer_name = {};  // Likewise as etcd::kBalancerNameKey.
  std::shared_ptr<AddressMemory> addresses = {};            // See fallback_address.h. May be null.
  absl::Duration view_interval = absl::Milliseconds(200);   // Time between view updates.
  absl::Duration retry_interval = absl::Milliseconds(200);  // Delay before reopening a stream.
  // Must exceed five times view_interval.
  absl::Duration idle_timeout = absl::Seconds(2);
  absl::Duration login_interval = absl::Seconds(5);  // Time between authentication attempts.
};

class BackendMonitor {
 public:
  // Applies `change` to the observed state of the backend. May be called on any thread.
  using UpdateCallback = std::function<void(const std::function<void(ObservedBackend&)>& change)>;

  // Starts monitoring `address`. `clock` and the objects referenced by `on_update` must outlive the
  // monitor.
  static std::unique_ptr<BackendMonitor> Start(const std::string& address,
                                               const BackendMonitorOptions& options,
                                               UpdateCallback on_update, const Clock* clock);

  // Cancels outstanding calls and waits for them to finish. Their end is not reported.
  virtual ~BackendMonitor() = default;

  // Must be called periodically. Reopens streams that have ended.
  virtual void Tick() = 0;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_BACKEND_MONITOR_H_
