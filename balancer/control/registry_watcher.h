// Follows the backends that register in one Synod or etcd cluster, the store, for all pools that
// use that store. Each pool has a key prefix. See core/registration.h for the values.
//
// The watcher has one connection and one watch stream per shard. It lists a prefix whenever the
// stream reports a change, and also lists the prefixes in turn, at a fixed maximum rate. It
// therefore needs no separate handling for compactions, restores, expired tokens or silent nodes.
// The prefix of a pool with owners is listed several times per TTL, which extends their expiry.
//
// Thread-safe. The watcher runs on its own thread.
#ifndef SYNOD_BALANCER_CONTROL_REGISTRY_WATCHER_H_
#define SYNOD_BALANCER_CONTROL_REGISTRY_WATCHER_H_

#include <functional>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "balancer/control/control.h"
#include "balancer/control/core/registry_state.h"
#include "common/base/lifetime_guard.h"
#include "common/log/logger.h"

namespace synod::balancer {

class RegistryWatcher {
 public:
  // Receives all registered backends, or the reason why the store cannot be read, whenever that
  // changes.
  using Callback = std::function<void(const absl::StatusOr<Discovery>&)>;

  // Invalid values are reported to `log`. `log` and `clock` must outlive the watcher.
  static std::shared_ptr<RegistryWatcher> Start(std::shared_ptr<const Control> store, Logger* log,
                                                const Clock* clock);

  virtual ~RegistryWatcher() = default;

  // Follows `prefix`, which must end with a slash, until the result is destroyed. That waits for a
  // callback in progress. For `uses_tls`, see ParseRegistration().
  virtual std::unique_ptr<LifetimeGuard> Follow(std::string prefix, bool uses_tls,
                                                RegistryMode mode, Callback on_result) = 0;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_REGISTRY_WATCHER_H_
