// Follows one backend and reports what it hears: its view stream (not in generic mode) and its
// health by grpc.health.v1, by Watch, or by Check once a second where there is no Watch or no view
// stream. A service without either counts as serving while it answers at all.
//
// A backend that says nothing, neither view nor answer to a check, is connected to anew. Keepalive
// pings would not do: gRPC servers take one more often than every five minutes for abuse.
//
// Thread-safety: Tick and the destructor from one thread, which must hold no lock that Observe
// takes.
#ifndef SYNOD_BALANCER_CONTROL_BACKEND_MONITOR_H_
#define SYNOD_BALANCER_CONTROL_BACKEND_MONITOR_H_

#include <functional>
#include <memory>
#include <string>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "balancer/control/observed.h"
#include "common/base/clock.h"

namespace grpc {
class ChannelCredentials;
}

namespace synod::balancer {

struct BackendMonitorOptions {
  bool generic = false;
  // See ProxyOptions::backend_dns_name. The text outlives the follower.
  absl::string_view dns_name = {};
  absl::Duration view_interval = absl::Milliseconds(200);   // asked of the node
  absl::Duration retry_interval = absl::Milliseconds(200);  // after a stream ended
  absl::Duration check_interval = absl::Seconds(1);
  absl::Duration check_timeout = absl::Seconds(1);
  absl::Duration idle_timeout = absl::Seconds(2);  // above five view intervals and check_timeout
  // If `user` is not empty, the follower logs in whenever the node restricts its view. Both
  // texts outlive the follower.
  absl::string_view user = {};
  absl::string_view password = {};
  absl::Duration login_interval = absl::Seconds(5);
};

class BackendMonitor {
 public:
  // Applies a change to what is known of the backend. Called on any thread.
  using Observe = std::function<void(const std::function<void(ObservedBackend&)>& change)>;

  // What `observe` refers to and `clock` outlive it. Without credentials it speaks no TLS.
  static std::unique_ptr<BackendMonitor> Start(
      const std::string& address, const BackendMonitorOptions& options,
      std::shared_ptr<grpc::ChannelCredentials> credentials, Observe observe, const Clock* clock);

  // Cancels what is under way and waits for its end.
  virtual ~BackendMonitor() = default;

  // Starts again what has ended and is due.
  virtual void Tick() = 0;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_BACKEND_MONITOR_H_
