// Reports the state of a server to systemd, for units with Type=notify.
//
// This implements the datagram protocol that sd_notify(3) documents as stable. Linking libsystemd
// for it would load several unrelated libraries into every server.
//
// Thread safety: thread-safe.
#ifndef SYNOD_COMMON_PROCESS_SERVICE_MANAGER_H_
#define SYNOD_COMMON_PROCESS_SERVICE_MANAGER_H_

#include "absl/strings/string_view.h"
#include "common/log/logger.h"

namespace synod {

enum class ServiceState {
  // Startup or a reload has finished. Do not wait indefinitely for other machines, because
  // `systemctl start` blocks until it is reported and operators start members one at a time.
  kReady,
  kReloading,
  kStopping,
};

// Sends `state` to the socket in $NOTIFY_SOCKET, or does nothing if that variable is not set.
// `description` is one line that `systemctl status` shows. Blocks for at most one second, and logs
// a warning on failure.
void NotifyServiceManager(ServiceState state, absl::string_view description, Logger& log);

}  // namespace synod

#endif  // SYNOD_COMMON_PROCESS_SERVICE_MANAGER_H_
