#include "common/net/socket.h"

#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "absl/cleanup/cleanup.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/base/check.h"
#include "common/base/status_macros.h"
#include "common/net/url.h"

namespace synod {
namespace {

void SetOption(int fd, int level, int name, int value) {
  setsockopt(fd, level, name, &value, sizeof value);
}

// Returns the reason why listening on `address` would fail, or an empty string if it would succeed.
// A host name may resolve to several addresses. If at least one can be bound, the non-local ones
// are ignored.
std::string ProbeListenError(const std::string& address) {
  const auto name = ParseHostPort(address);
  if (!name.ok()) return std::string(name.status().message());
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  hints.ai_flags = AI_PASSIVE;
  addrinfo* resolved = nullptr;
  const int rc =
      getaddrinfo(name->host.c_str(), std::to_string(name->port).c_str(), &hints, &resolved);
  if (rc != 0) return gai_strerror(rc);
  std::string error;
  std::string not_local_error;
  bool bound = false;
  for (const addrinfo* entry = resolved; entry != nullptr && error.empty();
       entry = entry->ai_next) {
    const int fd = socket(entry->ai_family, entry->ai_socktype | SOCK_CLOEXEC, entry->ai_protocol);
    if (fd < 0) continue;
    const int on = 1;
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    const bool listening = bind(fd, entry->ai_addr, entry->ai_addrlen) == 0 && listen(fd, 1) == 0;
    if (listening) {
      bound = true;
    } else if (errno == EADDRNOTAVAIL) {
      not_local_error = std::strerror(errno);
    } else {
      error = std::strerror(errno);
    }
    close(fd);
  }
  freeaddrinfo(resolved);
  return error.empty() && !bound ? not_local_error : error;
}

bool IsWildcard(const SocketAddress& address) {
  return address.storage.ss_family == AF_INET6
             ? IN6_IS_ADDR_UNSPECIFIED(
                   &reinterpret_cast<const sockaddr_in6&>(address.storage).sin6_addr)
             : reinterpret_cast<const sockaddr_in&>(address.storage).sin_addr.s_addr == INADDR_ANY;
}

uint16_t PortOf(const sockaddr_storage& storage) {
  if (storage.ss_family == AF_UNIX) return 0;
  return ntohs(storage.ss_family == AF_INET6
                   ? reinterpret_cast<const sockaddr_in6&>(storage).sin6_port
                   : reinterpret_cast<const sockaddr_in&>(storage).sin_port);
}

bool CanListenOnIpv6() {
  const int fd = socket(AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0);
  if (fd < 0) return false;
  sockaddr_in6 any{};
  any.sin6_family = AF_INET6;
  const bool is_bound = bind(fd, reinterpret_cast<const sockaddr*>(&any), sizeof any) == 0;
  close(fd);
  return is_bound;
}

// Returns the address that ListenAll() binds.
absl::StatusOr<SocketAddress> ResolveListenAddress(const std::string& host_port) {
  auto resolved = Resolve(host_port, /*numeric_only=*/false);
  if (resolved.ok() && IsWildcard(resolved->front())) {
    const HostPort any{CanListenOnIpv6() ? "::" : "0.0.0.0", PortOf(resolved->front().storage)};
    resolved = Resolve(any.ToString(), /*numeric_only=*/true);
  }
  if (!resolved.ok()) return absl::InvalidArgumentError(resolved.status().message());
  const auto ipv4 = std::find_if(resolved->begin(), resolved->end(), [](const auto& address) {
    return address.storage.ss_family == AF_INET;
  });
  return ipv4 == resolved->end() ? resolved->front() : *ipv4;
}

// Returns whether `path` is a socket file that was left behind by a process that has exited.
bool IsStaleUnixSocket(const std::string& path) {
  struct stat info{};
  if (lstat(path.c_str(), &info) != 0 || !S_ISSOCK(info.st_mode)) return false;
  const SocketAddress address = UnixSocketAddress(path);
  const int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (fd < 0) return false;
  const bool is_refused =
      connect(fd, reinterpret_cast<const sockaddr*>(&address.storage), address.size) != 0 &&
      errno == ECONNREFUSED;
  close(fd);
  return is_refused;
}

}  // namespace

SocketAddress UnixSocketAddress(const std::string& path) {
  sockaddr_un unix_address{};
  SYNOD_CHECK(path.size() < sizeof unix_address.sun_path) << path;
  unix_address.sun_family = AF_UNIX;
  path.copy(unix_address.sun_path, path.size());
  SocketAddress address{.size = sizeof unix_address};
  std::memcpy(&address.storage, &unix_address, sizeof unix_address);
  return address;
}

std::string SocketAddress::ToString() const {
  if (storage.ss_family == AF_UNIX) return "unix:0";
  char host[NI_MAXHOST];
  char port[NI_MAXSERV];
  const auto* address = reinterpret_cast<const sockaddr*>(&storage);
  getnameinfo(address, size, host, sizeof host, port, sizeof port, NI_NUMERICHOST | NI_NUMERICSERV);
  if (storage.ss_family == AF_INET6 &&
      IN6_IS_ADDR_V4MAPPED(&reinterpret_cast<const sockaddr_in6&>(storage).sin6_addr)) {
    return absl::StrCat(absl::StripPrefix(host, "::ffff:"), ":", port);
  }
  return absl::StrCat(storage.ss_family == AF_INET6 ? absl::StrCat("[", host, "]") : host, ":",
                      port);
}

absl::StatusOr<std::vector<SocketAddress>> Resolve(absl::string_view host_port, bool numeric_only,
                                                   bool* is_unknown_name) {
  ASSIGN_OR_RETURN(const HostPort name, ParseHostPort(host_port));
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  hints.ai_flags = AI_NUMERICSERV | (numeric_only ? AI_NUMERICHOST : 0);
  addrinfo* found = nullptr;
  const int error = getaddrinfo(name.host.c_str(), absl::StrCat(name.port).c_str(), &hints, &found);
  if (is_unknown_name != nullptr) *is_unknown_name = error == EAI_NONAME || error == EAI_NODATA;
  if (error != 0) {
    return absl::UnavailableError(
        absl::StrCat("cannot resolve ", name.host, ": ", gai_strerror(error)));
  }
  std::vector<SocketAddress> addresses;
  for (const addrinfo* entry = found; entry != nullptr; entry = entry->ai_next) {
    addresses.emplace_back().size = entry->ai_addrlen;
    std::memcpy(&addresses.back().storage, entry->ai_addr, entry->ai_addrlen);
  }
  freeaddrinfo(found);
  return addresses;
}

std::string TlsServerName(absl::string_view host_port, absl::string_view resolved_from) {
  if (!resolved_from.empty() && Resolve(host_port, /*numeric_only=*/true).ok()) {
    return std::string(absl::StripSuffix(resolved_from, "."));
  }
  const auto address = ParseHostPort(host_port);
  return address.ok() ? address->host : std::string(host_port);
}

absl::StatusOr<std::vector<int>> ListenAll(const std::string& host_port, int count,
                                           bool share_port) {
  ASSIGN_OR_RETURN(SocketAddress address, ResolveListenAddress(host_port));
  std::vector<int> sockets;
  auto close_all = absl::MakeCleanup([&sockets] {
    for (int fd : sockets) close(fd);
  });
  for (int i = 0; i < count; ++i) {
    const int fd = socket(address.storage.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) {
      return absl::UnavailableError(
          absl::StrCat("cannot listen on ", host_port, ": ", std::strerror(errno)));
    }
    sockets.push_back(fd);
    SetOption(fd, SOL_SOCKET, SO_REUSEADDR, 1);
    // The default of this option depends on the sysctl net.ipv6.bindv6only.
    if (address.storage.ss_family == AF_INET6) SetOption(fd, IPPROTO_IPV6, IPV6_V6ONLY, 0);
    // By default, bind the first socket without SO_REUSEPORT, so that bind() fails if the port is
    // already in use. Then enable the option on that socket, so that the remaining sockets can
    // share the port.
    if (i > 0 || share_port) SetOption(fd, SOL_SOCKET, SO_REUSEPORT, 1);
    if (bind(fd, reinterpret_cast<sockaddr*>(&address.storage), address.size) != 0) {
      return CannotListen(host_port, std::strerror(errno));
    }
    if (i == 0) {
      SetOption(fd, SOL_SOCKET, SO_REUSEPORT, 1);
      // If port 0 was requested, the remaining sockets must use the port that this socket received.
      getsockname(fd, reinterpret_cast<sockaddr*>(&address.storage), &address.size);
    }
  }
  for (int fd : sockets) {
    if (listen(fd, SOMAXCONN) != 0) return CannotListen(host_port, std::strerror(errno));
  }
  std::move(close_all).Cancel();
  return sockets;
}

absl::StatusOr<int> ListenUnix(const std::string& path) {
  if (IsStaleUnixSocket(path)) unlink(path.c_str());
  const SocketAddress address = UnixSocketAddress(path);
  const int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (fd >= 0 && bind(fd, reinterpret_cast<const sockaddr*>(&address.storage), address.size) == 0 &&
      listen(fd, SOMAXCONN) == 0) {
    return fd;
  }
  const int error = errno;
  if (fd >= 0) close(fd);
  return absl::FailedPreconditionError(
      absl::StrCat("cannot listen on the Unix domain socket ", path, ": ", std::strerror(error),
                   "; use an unused path in a writable directory"));
}

absl::Status CheckCanListen(const std::string& address) {
  const std::string error = ProbeListenError(address);
  return error.empty() ? absl::OkStatus() : CannotListen(address, error);
}

uint16_t LocalPort(int fd) {
  sockaddr_storage storage{};
  socklen_t size = sizeof storage;
  getsockname(fd, reinterpret_cast<sockaddr*>(&storage), &size);
  return PortOf(storage);
}

std::string LocalAddress(int fd) {
  SocketAddress address;
  address.size = sizeof address.storage;
  auto* const storage = reinterpret_cast<sockaddr*>(&address.storage);
  return getsockname(fd, storage, &address.size) == 0 ? address.ToString() : "unknown";
}

std::string PeerAddress(int fd) {
  SocketAddress address;
  address.size = sizeof address.storage;
  auto* const storage = reinterpret_cast<sockaddr*>(&address.storage);
  return getpeername(fd, storage, &address.size) == 0 ? address.ToString() : "unknown";
}

absl::StatusOr<int> StartConnect(const SocketAddress& address) {
  const int fd = socket(address.storage.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (fd < 0) {
    const bool lacks_descriptors = errno == EMFILE || errno == ENFILE;
    return absl::Status(
        lacks_descriptors ? absl::StatusCode::kResourceExhausted : absl::StatusCode::kUnavailable,
        absl::StrCat("socket: ", std::strerror(errno)));
  }
  SetConnectionOptions(fd);
  if (connect(fd, reinterpret_cast<const sockaddr*>(&address.storage), address.size) != 0 &&
      errno != EINPROGRESS) {
    const int error = errno;
    close(fd);
    return absl::UnavailableError(std::strerror(error));
  }
  return fd;
}

void SetConnectionOptions(int fd) {
  SetOption(fd, IPPROTO_TCP, TCP_NODELAY, 1);
  SetOption(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
  SetOption(fd, IPPROTO_TCP, TCP_KEEPIDLE, 10);
  SetOption(fd, IPPROTO_TCP, TCP_KEEPINTVL, 5);
  SetOption(fd, IPPROTO_TCP, TCP_KEEPCNT, 2);
  // The kernel sends no keepalive probes while data is unacknowledged, and by default it
  // retransmits for 15 minutes. Limit that to two minutes. An even shorter timeout would disconnect
  // peers that have merely paused reading.
  SetOption(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, 120'000);
}

void AllowPausedReader(int fd) {
  SetOption(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, 0);  // It would also apply to a closed window.
  SetOption(fd, IPPROTO_TCP, TCP_KEEPCNT, 22);  // An idle peer may still be silent for two minutes.
}

void LimitUnsentBytes(int fd, int bytes) {
  SetOption(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, bytes);
}

}  // namespace synod
