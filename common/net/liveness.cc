#include "common/net/liveness.h"

#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "common/net/socket.h"

namespace synod {
namespace {

Liveness ProbeAddress(const SocketAddress& address) {
  constexpr int kConnectTimeoutMs = 3000;
  const absl::StatusOr<int> socket = StartConnect(address);
  if (!socket.ok()) return Liveness::kUnknown;
  pollfd connection{.fd = *socket, .events = POLLOUT, .revents = 0};
  int error = ETIMEDOUT;
  socklen_t size = sizeof(error);
  if (poll(&connection, 1, kConnectTimeoutMs) == 1)
    getsockopt(*socket, SOL_SOCKET, SO_ERROR, &error, &size);
  close(*socket);
  if (error == 0) return Liveness::kRunning;
  return error == ECONNREFUSED ? Liveness::kStopped : Liveness::kUnknown;
}

}  // namespace

std::future<Liveness> ProbeLiveness(const HostPort& server) {
  // Without a free thread, the probe runs when its result is requested.
  return std::async(std::launch::async | std::launch::deferred, [server] {
    const auto addresses = Resolve(server.ToString(), /*numeric_only=*/false);
    if (!addresses.ok()) return Liveness::kUnknown;
    Liveness liveness = Liveness::kStopped;
    for (const SocketAddress& address : *addresses)
      liveness = std::max(liveness, ProbeAddress(address));
    return liveness;
  });
}

}  // namespace synod
