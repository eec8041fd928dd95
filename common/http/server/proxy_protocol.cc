#include "common/http/server/proxy_protocol.h"

#include <arpa/inet.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <utility>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "common/base/bytes.h"
#include "common/net/socket.h"

namespace synod {
namespace {

constexpr absl::string_view kProxyTextSignature = "PROXY ";
constexpr absl::string_view kProxyBinarySignature{"\r\n\r\n\0\r\nQUIT\n", 12};
constexpr size_t kMaxProxyLineBytes = 107;
constexpr size_t kProxyBinaryPrefixBytes = 16;
constexpr size_t kMaxProxyHeaderBytes = 4096;  // Leaves room for the extensions of version 2.

using ProxyParseResult = absl::StatusOr<std::optional<ProxyHeader>>;

// `address` holds 4 or 16 bytes.
std::string FormatProxyClient(absl::string_view address, uint16_t port) {
  SocketAddress result;
  if (address.size() == sizeof(in_addr)) {
    auto& v4 = reinterpret_cast<sockaddr_in&>(result.storage);
    v4.sin_family = AF_INET;
    v4.sin_port = htons(port);
    std::memcpy(&v4.sin_addr, address.data(), address.size());
    result.size = sizeof(v4);
  } else {
    auto& v6 = reinterpret_cast<sockaddr_in6&>(result.storage);
    v6.sin6_family = AF_INET6;
    v6.sin6_port = htons(port);
    std::memcpy(&v6.sin6_addr, address.data(), address.size());
    result.size = sizeof(v6);
  }
  return result.ToString();
}

// Returns nullopt if `address` is not of the given family, or `port` is not a port.
std::optional<std::string> ParseProxyEndpoint(int family, const std::string& address,
                                              const std::string& port) {
  std::string bytes(family == AF_INET ? sizeof(in_addr) : sizeof(in6_addr), '\0');
  uint32_t number = 0;
  if (absl::StrContains(address, '\0') || inet_pton(family, address.c_str(), bytes.data()) != 1 ||
      !std::ranges::all_of(port, absl::ascii_isdigit) || !absl::SimpleAtoi(port, &number) ||
      number > UINT16_MAX)
    return std::nullopt;
  return FormatProxyClient(bytes, static_cast<uint16_t>(number));
}

ProxyParseResult ParseProxyLine(absl::string_view bytes) {
  const size_t end = bytes.substr(0, kMaxProxyLineBytes).find('\n');
  if (end == absl::string_view::npos && bytes.size() < kMaxProxyLineBytes) return std::nullopt;
  if (end == absl::string_view::npos || bytes[end - 1] != '\r')
    return absl::InvalidArgumentError("the line does not end in CRLF within 107 bytes");

  const std::vector<std::string> words = absl::StrSplit(bytes.substr(0, end - 1), ' ');
  if (words[1] == "UNKNOWN") return ProxyHeader{.size = end + 1};
  if (words.size() == 6 && (words[1] == "TCP4" || words[1] == "TCP6")) {
    const int family = words[1] == "TCP4" ? AF_INET : AF_INET6;
    const std::optional<std::string> client = ParseProxyEndpoint(family, words[2], words[4]);
    if (client && ParseProxyEndpoint(family, words[3], words[5]))
      return ProxyHeader{.size = end + 1, .client = *client};
  }
  return absl::InvalidArgumentError(
      "the line must have TCP4 or TCP6, two addresses of that family, and two ports");
}

ProxyParseResult ParseBinaryProxyHeader(absl::string_view bytes) {
  constexpr uint8_t kLocal = 0x20;
  constexpr uint8_t kProxy = 0x21;
  if (bytes.size() < kProxyBinaryPrefixBytes) return std::nullopt;
  const auto command = static_cast<uint8_t>(bytes[12]);
  const int family = static_cast<uint8_t>(bytes[13]) >> 4;  // None, IPv4, IPv6 or Unix.
  const int transport = bytes[13] & 0xf;                    // None, stream or datagram.
  const size_t size = kProxyBinaryPrefixBytes + ReadBigEndian<uint16_t>(bytes.substr(14));
  if (command != kLocal && command != kProxy)
    return absl::InvalidArgumentError("the version or the command is unknown");
  if (command == kProxy && (family > 3 || transport > 2))
    return absl::InvalidArgumentError("the address family or the transport is unknown");
  if (size > kMaxProxyHeaderBytes)
    return absl::InvalidArgumentError(absl::StrCat("it exceeds ", kMaxProxyHeaderBytes, " bytes"));
  if (bytes.size() < size) return std::nullopt;
  if (command == kLocal || (family != 1 && family != 2)) return ProxyHeader{.size = size};

  // The client's and the server's address precede their ports.
  const size_t address_bytes = family == 1 ? sizeof(in_addr) : sizeof(in6_addr);
  const absl::string_view fields = bytes.substr(0, size).substr(kProxyBinaryPrefixBytes);
  if (fields.size() < 2 * (address_bytes + sizeof(uint16_t)))
    return absl::InvalidArgumentError("it is too short for its addresses");
  const auto port = ReadBigEndian<uint16_t>(fields.substr(2 * address_bytes));
  return ProxyHeader{.size = size,
                     .client = FormatProxyClient(fields.substr(0, address_bytes), port)};
}

}  // namespace

absl::StatusOr<std::optional<ProxyHeader>> ParseProxyHeader(absl::string_view bytes) {
  if (absl::StartsWith(bytes, kProxyTextSignature)) return ParseProxyLine(bytes);
  if (absl::StartsWith(bytes, kProxyBinarySignature)) return ParseBinaryProxyHeader(bytes);
  if (absl::StartsWith(kProxyTextSignature, bytes) ||
      absl::StartsWith(kProxyBinarySignature, bytes))
    return std::nullopt;
  return absl::InvalidArgumentError(
      "it is missing; make the proxy send it, or remove this address from --accept-proxy-protocol");
}

ProxyHeaderReader::ProxyHeaderReader(EventLoop* loop, int fd, absl::Duration timeout, Callback done)
    : loop_(*loop), fd_(fd), done_(std::move(done)), timer_(loop->AddTimer(timeout, [this] {
        Finish(absl::DeadlineExceededError("it did not arrive in time"));
      })) {
  loop_.Add(fd_, EPOLLIN, this);
}

ProxyHeaderReader::~ProxyHeaderReader() {
  if (fd_ >= 0) close(fd_);
}

int ProxyHeaderReader::ReleaseSocket() {
  return std::exchange(fd_, -1);
}

// The bytes after the header belong to TLS or HTTP, so bytes are taken only after a look at them.
void ProxyHeaderReader::OnEvents(uint32_t /*events*/) {
  if (done_ == nullptr) return;
  char buffer[kMaxProxyHeaderBytes];
  const ssize_t available = recv(fd_, buffer, sizeof(buffer), MSG_PEEK);
  if (available < 0 && (errno == EAGAIN || errno == EINTR)) return;
  if (available <= 0) {
    return Finish(bytes_.empty() ? absl::CancelledError()
                                 : absl::InvalidArgumentError("the connection ended within it"));
  }

  const size_t taken_bytes = bytes_.size();
  bytes_.append(buffer, static_cast<size_t>(available));
  const ProxyParseResult header = ParseProxyHeader(bytes_);
  const size_t wanted = (header.ok() && *header ? (*header)->size : bytes_.size()) - taken_bytes;
  if (recv(fd_, buffer, wanted, 0) != static_cast<ssize_t>(wanted)) return Cancel();
  if (!header.ok()) return Finish(header.status());
  if (*header) Finish(**header);
}

void ProxyHeaderReader::Finish(const absl::StatusOr<ProxyHeader>& result) {
  loop_.CancelTimer(timer_);
  loop_.Remove(fd_);
  std::exchange(done_, nullptr)(this, result);
}

}  // namespace synod
