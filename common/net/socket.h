// TCP sockets the way the data plane wants them: non-blocking, close-on-exec, no Nagle delay.
#ifndef SYNOD_COMMON_NET_SOCKET_H_
#define SYNOD_COMMON_NET_SOCKET_H_

#include <sys/socket.h>

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"

namespace synod {

struct SocketAddress {
  sockaddr_storage storage{};
  socklen_t size = 0;

  std::string ToString() const;  // host:port, in numbers
};

// Every address of `host:port` (or `[v6]:port`), the system's favourite first. Blocks on its
// resolver unless `numeric_only`, and then refuses names. InvalidArgument for a malformed address,
// Unavailable when the name has none.
absl::StatusOr<std::vector<SocketAddress>> Resolve(absl::string_view host_port, bool numeric_only);

// Returns the name that the certificate of the server at `host_port` must be valid for. That is
// `resolved_from` if it is not empty and the host is an IP address, and otherwise the host.
std::string TlsServerName(absl::string_view host_port, absl::string_view resolved_from);

// `count` listening sockets on one address, between which the kernel spreads connections. A port
// that any other socket listens on is refused even if that socket would share it.
// FailedPrecondition when it is in use, or not an address of this machine; Unavailable when the
// system gives no socket. The caller closes them.
absl::StatusOr<std::vector<int>> ListenAll(const std::string& host_port, int count);

// Checks that a server could listen on `address` (host:port) now. Returns FailedPrecondition with
// the address and the reason otherwise. Another process may still take the port first.
absl::Status CheckCanListen(const std::string& address);

uint16_t LocalPort(int fd);

// host:port of the other end of a connection; "unknown" once it is gone.
std::string PeerAddress(int fd);

// Starts connecting; the socket becomes writable when that has ended. Unavailable with the reason
// when it could not even start.
absl::StatusOr<int> StartConnect(const SocketAddress& address);

// Options of every connection, accepted or made: no delay, and probes that find a dead host.
void SetConnectionOptions(int fd);

// Makes the kernel accept writes only while it holds fewer than `bytes` that it has not sent yet.
// The remaining data waits in the process, where an urgent HTTP/2 stream can overtake it.
void LimitUnsentBytes(int fd, int bytes);

}  // namespace synod

#endif  // SYNOD_COMMON_NET_SOCKET_H_
