// Follows the backends that register under a key prefix of a Synod or etcd cluster. See
// core/registration.h for the values.
//
// The watcher lists the prefix, waits for a watch event or a short time, and lists it again. It
// therefore needs no separate handling for compactions, restores, expired tokens or silent nodes.
//
// Thread safety: the watcher runs on its own thread.
#ifndef SYNOD_BALANCER_CONTROL_REGISTRY_WATCHER_H_
#define SYNOD_BALANCER_CONTROL_REGISTRY_WATCHER_H_

#include <functional>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "balancer/control/control.h"
#include "balancer/control/core/registration.h"
#include "common/log/logger.h"

namespace synod::balancer {

class RegistryWatcher {
 public:
  // Receives all registered backends, or the reason why the store cannot be read.
  using Callback = std::function<void(absl::StatusOr<DiscoveredBackends>)>;

  // `prefix` must end with a slash. An invalid value is reported to `log`, which must outlive the
  // watcher, and leaves the key's last valid value in effect.
  static std::unique_ptr<RegistryWatcher> Start(std::shared_ptr<const Control> store,
                                                std::string prefix, Logger* log,
                                                Callback on_result);

  // Waits for a callback in progress.
  virtual ~RegistryWatcher() = default;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_REGISTRY_WATCHER_H_
