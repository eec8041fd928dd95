#include "services/ctl/client/http_get.h"

#include <poll.h>
#include <sys/epoll.h>

#include <array>
#include <csignal>
#include <memory>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/base/clock.h"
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
      const size_t header_end = response.find("\r\n\r\n");
      if (header_end == std::string::npos) return absl::UnavailableError(read.error);
      const absl::string_view status_line =
          absl::string_view(response).substr(0, response.find('\r'));
      if (!absl::StrContains(status_line, " 200")) return absl::UnavailableError(status_line);
      return response.substr(header_end + 4);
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
  const absl::Duration deadline_;
};

}  // namespace

absl::StatusOr<std::string> HttpGet(absl::string_view endpoint, absl::string_view path,
                                    const TlsFiles& tls, absl::Duration timeout) {
  std::signal(SIGPIPE, SIG_IGN);
  const SystemClock clock;
  Logger log({.level = LogLevel::kError}, &clock);
  std::shared_ptr<TlsContext> context;
  if (absl::ConsumePrefix(&endpoint, "https://")) {
    auto loaded_context = TlsContext::Load(TlsContext::Side::kClient, tls, &clock, &log);
    if (!loaded_context.ok()) return loaded_context.status();
    context = *std::move(loaded_context);
  }
  const auto addresses = Resolve(endpoint, /*numeric_only=*/false);
  if (!addresses.ok()) return addresses.status();
  absl::Status connect_status;
  for (const SocketAddress& address : *addresses) {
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

}  // namespace synod::ctl
