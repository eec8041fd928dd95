// Socket utilities. Sockets are non-blocking and close-on-exec. TCP sockets have TCP_NODELAY set.
#ifndef SYNOD_COMMON_NET_SOCKET_H_
#define SYNOD_COMMON_NET_SOCKET_H_

#include <sys/socket.h>

#include <cstdint>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"

namespace synod {

struct SocketAddress {
  sockaddr_storage storage{};
  socklen_t size = 0;

  // Returns the numeric host:port. An IPv4-mapped IPv6 address is formatted as IPv4, so that a
  // client has the same address on every listener. All Unix domain sockets yield "unix:0".
  std::string ToString() const;
};

// Returns the address of the Unix domain socket at `path`, which must come from a ServerUrl.
SocketAddress UnixSocketAddress(const std::string& path);

// Returns all addresses of `host:port` or `[v6]:port` in the system's order of preference. May
// block in the system resolver. If `numeric_only` is set, rejects host names and never blocks.
// Returns InvalidArgument for a malformed address and Unavailable if the name cannot be resolved.
// Sets `*is_unknown_name`, unless null, to whether the resolver has denied that there are
// addresses.
absl::StatusOr<std::vector<SocketAddress>> Resolve(absl::string_view host_port, bool numeric_only,
                                                   bool* is_unknown_name = nullptr);

// Returns the name that the server's certificate must match. This is normally the host part of
// `host_port`. If the host is an IP address that came from a DNS lookup, pass the DNS name as
// `resolved_from`, and that name is returned instead.
std::string TlsServerName(absl::string_view host_port, absl::string_view resolved_from);

// Returns `count` sockets listening on the same address. The kernel distributes connections among
// them. Fails if another socket is already listening on the port, unless `share_port` is true and
// that socket has SO_REUSEPORT set. Returns FailedPrecondition if the address is in use or not
// local, and Unavailable if a socket cannot be created. The caller must close the sockets.
//
// As in Go, the hosts 0.0.0.0 and [::] both accept IPv4 and IPv6 connections, or only IPv4 if the
// machine has no IPv6. A host name stands for its first IPv4 address if it has one.
absl::StatusOr<std::vector<int>> ListenAll(const std::string& host_port, int count,
                                           bool share_port = false);

// Returns a socket that listens on the Unix domain socket `path`. Replaces a socket file that no
// process listens on. Returns FailedPrecondition if `path` is in use, is another kind of file, or
// cannot be created. The caller must close the socket and remove the file.
absl::StatusOr<int> ListenUnix(const std::string& path);

// Checks that a server could listen on `address` (host:port) now. If not, returns
// FailedPrecondition with the address and the reason. Even if the check succeeds, another process
// may take the port before the server starts.
absl::Status CheckCanListen(const std::string& address);

uint16_t LocalPort(int fd);  // Returns 0 for a Unix domain socket.

// Return the host:port of one end, or "unknown" if the socket is no longer connected.
std::string LocalAddress(int fd);
std::string PeerAddress(int fd);

// Starts a non-blocking connect. The socket becomes writable when the attempt completes. Returns
// ResourceExhausted without a free descriptor, or Unavailable if the attempt fails immediately.
absl::StatusOr<int> StartConnect(const SocketAddress& address);

// Enables TCP_NODELAY and TCP keepalive. Used for both accepted and outgoing connections.
void SetConnectionOptions(int fd);

// Keeps the connection open while the peer's host responds, even if the peer does not read. Must
// follow SetConnectionOptions().
void AllowPausedReader(int fd);

// Limits the unsent data in the socket's kernel buffer to `bytes` (TCP_NOTSENT_LOWAT). The
// remaining data waits in the process, where an urgent HTTP/2 stream can overtake it.
void LimitUnsentBytes(int fd, int bytes);

}  // namespace synod

#endif  // SYNOD_COMMON_NET_SOCKET_H_
