#include "services/tools/ctl/client/http_get.h"

#include <poll.h>
#include <sys/epoll.h>

#include <array>
#include <csignal>
#include <memory>
#include <utility>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/base/clock.h"
#include "common/base/status_macros.h"
#include "common/http/http1_parser.h"
#include "common/log/logger.h"
#include "common/net/socket.h"
#include "common/net/transport.h"
#include "common/net/url.h"
#include "common/tls/tls_context.h"

namespace synod::ctl {
namespace {

constexpr size_t kMaxHttpResponseBytes = 64 << 10;

// A single HTTP request and response on a dedicated connection.
class HttpExchange {
 public:
  HttpExchange(int fd, TlsSession tls, absl::Duration timeout)
      : transport_(fd, std::move(tls)), deadline_(clock_.Monotonic() + timeout) {}

  absl::Status Open() {
    for (uint32_t awaited_events = EPOLLOUT; awaited_events != 0;) {
      if (!WaitForEvent(awaited_events == EPOLLIN ? POLLIN : POLLOUT)) return TimeoutError();
      const Transport::OpenResult open_result = transport_.Open();
      if (!open_result.error.empty()) return absl::UnavailableError(open_result.error);
      awaited_events = open_result.wait_events;
    }
    return absl::OkStatus();
  }

  absl::StatusOr<std::string> Send(absl::string_view request) {
    // A short request always fits in the send buffer of a new socket. If the connection was closed,
    // the read below reports the error.
    transport_.Write(request);
    std::string response;
    std::array<char, Transport::kMinReadBufferBytes> buffer;
    while (response.size() <= kMaxHttpResponseBytes) {
      const IoResult read = transport_.Read(absl::MakeSpan(buffer));
      response.append(buffer.data(), read.bytes);
      if (read.kind == IoResult::kWouldBlock && !WaitForEvent(POLLIN)) return TimeoutError();
      if (read.kind != IoResult::kClosed) continue;
      if (response.empty()) return absl::UnavailableError(read.error);
      const absl::StatusOr<Http1Response> parsed = ParseHttp1Response(response);
      if (!parsed.ok()) return absl::UnavailableError(parsed.status().message());
      if (parsed->status == 200) return parsed->body;
      return absl::UnavailableError(
          absl::StrCat("HTTP ", parsed->status, " ", HttpReasonPhrase(parsed->status)));
    }
    return absl::UnavailableError("HTTP response exceeds 64 KiB");
  }

 private:
  static absl::Status TimeoutError() { return absl::UnavailableError("timed out"); }

  bool WaitForEvent(short event) {  // NOLINT(google-runtime-int): poll() takes a short
    const int64_t remaining_ms = absl::ToInt64Milliseconds(deadline_ - clock_.Monotonic());
    pollfd poll_fd{.fd = transport_.fd(), .events = event, .revents = 0};
    return remaining_ms > 0 && poll(&poll_fd, 1, static_cast<int>(remaining_ms)) > 0;
  }

  const SystemClock clock_;
  Transport transport_;
  const MonotonicTime deadline_;
};

// Connects without TLS and returns the system's reason for a failure, such as "connection refused".
absl::Status ProbeSocket(const SocketAddress& address, absl::Duration timeout) {
  const absl::StatusOr<int> fd = StartConnect(address);
  const absl::Status status = fd.ok() ? HttpExchange(*fd, nullptr, timeout).Open() : fd.status();
  return {status.code(), absl::AsciiStrToLower(status.message())};
}

// Checks whether the TLS settings match those of a server that accepts connections.
absl::Status ProbeTlsSettings(const SocketAddress& address, const TlsFiles* tls,
                              const std::string& server_name, absl::Duration timeout) {
  const SystemClock clock;
  Logger log({.level = LogLevel::kError}, &clock);
  absl::StatusOr<std::shared_ptr<TlsContext>> context = nullptr;
  if (tls != nullptr) context = TlsContext::Load(TlsContext::Side::kClient, *tls, &clock, &log);
  if (!context.ok()) return context.status();
  ASSIGN_OR_RETURN(const int fd, StartConnect(address));
  HttpExchange exchange(fd, *context ? (*context)->Connect(fd, server_name) : nullptr, timeout);
  if (absl::Status status = exchange.Open(); !status.ok()) {
    if (tls == nullptr) return status;
    return absl::UnavailableError(absl::StrCat(
        status.message(), "; check --cacert, or use http:// if the port does not use TLS"));
  }
  // In TLS 1.3, the rejection of a client certificate arrives only after the handshake.
  absl::Status status = exchange.Send("GET /version HTTP/1.0\r\n\r\n").status();
  if (status.ok()) return status;
  return absl::UnavailableError(
      tls == nullptr
          ? "the port does not serve plaintext gRPC; if it uses TLS, use https:// and --cacert"
          : absl::StrCat(status.message(), "; check --cert and --key"));
}

}  // namespace

absl::StatusOr<std::string> HttpGet(absl::string_view endpoint, absl::string_view path,
                                    const TlsFiles& tls, absl::Duration timeout) {
  std::signal(SIGPIPE, SIG_IGN);
  const SystemClock clock;
  Logger log({.level = LogLevel::kError}, &clock);
  std::shared_ptr<TlsContext> context;
  if (absl::ConsumePrefix(&endpoint, "https://")) {
    ASSIGN_OR_RETURN(context, TlsContext::Load(TlsContext::Side::kClient, tls, &clock, &log));
  }
  ASSIGN_OR_RETURN(const auto addresses, Resolve(endpoint, /*numeric_only=*/false));
  absl::Status connect_status;
  for (const SocketAddress& address : addresses) {
    const absl::StatusOr<int> fd = StartConnect(address);
    if (!fd.ok()) {
      connect_status.Update(fd.status());
      continue;
    }
    HttpExchange exchange(
        *fd, context ? context->Connect(*fd, ParseHostPort(endpoint)->host) : nullptr, timeout);
    connect_status = exchange.Open();
    if (connect_status.ok()) {
      return exchange.Send(absl::StrCat("GET ", path, " HTTP/1.0\r\nhost: ", endpoint, "\r\n\r\n"));
    }
  }
  return connect_status;
}

absl::Status ProbeConnection(absl::string_view target, const TlsFiles* tls,
                             const std::string& server_name, absl::Duration timeout) {
  std::signal(SIGPIPE, SIG_IGN);
  ASSIGN_OR_RETURN(const std::vector<SocketAddress> addresses,
                   absl::ConsumePrefix(&target, "unix:")
                       ? std::vector{UnixSocketAddress(std::string(target))}
                       : Resolve(target, /*numeric_only=*/false));
  const std::string name = server_name.empty() ? TlsServerName(target, "") : server_name;
  absl::Status first_error;
  for (const SocketAddress& address : addresses) {
    const absl::Status status = ProbeSocket(address, timeout);
    if (status.ok()) return ProbeTlsSettings(address, tls, name, timeout);
    first_error.Update(status);
  }
  return first_error;
}

}  // namespace synod::ctl
