// Polls the generic backends of all pools with grpc.health.v1.Health/Check, on one event loop. It
// does not use Health.Watch, because an open stream would block a backend's graceful shutdown.
//
// A backend that rejects the check, for example because it has no health service or requires a
// token, counts as healthy. A connection is replaced if a check times out on it.
//
// Source: grpc/grpc, doc/health-checking.md and doc/http-grpc-status-mapping.md.
// Thread-safe.
#ifndef SYNOD_BALANCER_CONTROL_HEALTH_CHECKER_H_
#define SYNOD_BALANCER_CONTROL_HEALTH_CHECKER_H_

#include <cstddef>
#include <deque>
#include <map>
#include <memory>
#include <string>
#include <thread>

#include "balancer/control/backend_monitor.h"
#include "common/base/clock.h"
#include "common/net/event_loop.h"
#include "common/thread/work_pool.h"

namespace synod::balancer {

class HealthChecker {
 public:
  // Beyond `max_idle_connections`, a connection is closed after each check.
  explicit HealthChecker(size_t max_idle_connections);
  ~HealthChecker();

  // Checks `address` until the result is destroyed, which must precede the end of the checker. The
  // result needs no Tick(). `on_update` is called only for changes.
  std::unique_ptr<BackendMonitor> Monitor(const std::string& address,
                                          std::shared_ptr<const BackendMonitorOptions> options,
                                          BackendMonitor::UpdateCallback on_update);

 private:
  class Handle;
  class Probe;

  void OnDescriptorShortage();
  bool HasTooManyConnections() const;
  void QueueDial(const Handle* handle);
  void DialBatch();

  const size_t max_idle_connections_;
  const SystemClock clock_;
  EventLoop loop_{&clock_};

  // Accessed only by the loop's thread. The keys are never dereferenced.
  std::map<const Handle*, std::unique_ptr<Probe>> probes_;
  std::deque<const Handle*> dial_queue_;
  bool has_dial_timer_ = false;
  size_t connection_count_ = 0;
  size_t shortage_connections_ = 0;  // Replaces the maximum until `shortage_end_time_`.
  MonotonicTime shortage_end_time_;

  WorkPool resolver_;
  std::thread thread_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_HEALTH_CHECKER_H_
