// Monitors one backend. The monitor receives the node's view of the cluster from a WatchView
// stream, and tracks the node's health with grpc.health.v1.Health.Watch. In generic mode
// (--generic), the backend can be any gRPC server, so WatchView is not used. The monitor polls
// Health.Check once per second in generic mode, and also if the backend does not implement
// Health.Watch. A backend that implements neither Watch nor Check is considered healthy as long as
// it responds.
//
// The monitor reconnects if it receives no view within the idle timeout. In generic mode, the
// timeout applies to health check responses instead. The monitor cannot use keepalive pings,
// because by default gRPC servers treat more than one ping every five minutes as abuse.
//
// Thread safety: Tick() and the destructor must be called from the same thread. That thread must
// not hold any lock that the UpdateCallback acquires.
#ifndef SYNOD_BALANCER_CONTROL_BACKEND_MONITOR_H_
#define SYNOD_BALANCER_CONTROL_BACKEND_MONITOR_H_

#include <functional>
#include <memory>
#include <string>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "balancer/control/core/observed.h"
#include "common/base/clock.h"

namespace grpc {
class ChannelCredentials;
}

namespace synod::balancer {

struct BackendMonitorOptions {
  bool generic = false;
  // See ProxyOptions::backend_dns_name. The string must outlive the monitor.
  absl::string_view dns_name = {};
  absl::Duration view_interval = absl::Milliseconds(200);   // Time between view updates.
  absl::Duration retry_interval = absl::Milliseconds(200);  // Delay before reopening a stream.
  absl::Duration health_check_interval = absl::Seconds(1);
  absl::Duration health_check_timeout = absl::Seconds(1);
  // Must exceed both health_check_timeout and five times view_interval.
  absl::Duration idle_timeout = absl::Seconds(2);
  // If `user` is not empty, the monitor authenticates whenever the node sends a restricted view
  // (one without the member list). Both strings must outlive the monitor.
  absl::string_view user = {};
  absl::string_view password = {};
  absl::Duration login_interval = absl::Seconds(5);  // Time between authentication attempts.
};

class BackendMonitor {
 public:
  // Applies `change` to the observed state of the backend. May be called on any thread.
  using UpdateCallback = std::function<void(const std::function<void(ObservedBackend&)>& change)>;

  // Starts monitoring `address`. `clock` and the objects referenced by `on_update` must outlive the
  // monitor. TLS is disabled if `credentials` is null.
  static std::unique_ptr<BackendMonitor> Start(
      const std::string& address, const BackendMonitorOptions& options,
      std::shared_ptr<grpc::ChannelCredentials> credentials, UpdateCallback on_update,
      const Clock* clock);

  // Cancels outstanding calls and waits for them to finish.
  virtual ~BackendMonitor() = default;

  // Must be called periodically. Reopens streams that have ended, and starts a health check if one
  // is due.
  virtual void Tick() = 0;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_BACKEND_MONITOR_H_
