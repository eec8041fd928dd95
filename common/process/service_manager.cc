#include "common/process/service_manager.h"

#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>
#include <cstddef>
#include <cstdlib>
#include <ctime>
#include <string>
#include <system_error>

#include "absl/strings/str_cat.h"
#include "absl/time/time.h"

namespace synod {
namespace {

constexpr timeval kSendTimeout = {.tv_sec = 1, .tv_usec = 0};

std::string FormatState(ServiceState state) {
  if (state == ServiceState::kReady) return "READY=1";
  if (state == ServiceState::kStopping) return "STOPPING=1";
  timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return absl::StrCat("RELOADING=1\nMONOTONIC_USEC=",
                      absl::ToInt64Microseconds(absl::DurationFromTimespec(now)));
}

// Returns 0 or an errno value. A `path` that starts with '@' is in the abstract namespace.
int SendDatagram(absl::string_view path, absl::string_view message) {
  sockaddr_un address = {};
  if (path.size() >= sizeof(address.sun_path)) return ENAMETOOLONG;
  address.sun_family = AF_UNIX;
  path.copy(address.sun_path, path.size());
  if (address.sun_path[0] == '@') address.sun_path[0] = '\0';
  const auto address_size = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + path.size());

  const int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (fd < 0) return errno;
  const bool sent =
      setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &kSendTimeout, sizeof(kSendTimeout)) == 0 &&
      sendto(fd, message.data(), message.size(), MSG_NOSIGNAL,
             reinterpret_cast<const sockaddr*>(&address), address_size) >= 0;
  const int error = sent ? 0 : errno;
  close(fd);
  return error;
}

}  // namespace

void NotifyServiceManager(ServiceState state, absl::string_view description, Logger& log) {
  const char* const path = std::getenv("NOTIFY_SOCKET");
  if (path == nullptr || *path == '\0') return;
  const int error = SendDatagram(path, absl::StrCat(FormatState(state), "\nSTATUS=", description));
  if (error == 0) return;
  log.Warn("failed to notify the service manager")
      .With("socket", path)
      .With("error", std::generic_category().message(error));
}

}  // namespace synod
