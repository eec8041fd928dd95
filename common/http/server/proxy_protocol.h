// Reads the header with which a TCP proxy reports the address of its client, in version 1 or 2 of
// the PROXY protocol.
//
// Source: haproxy/haproxy, doc/proxy-protocol.txt.
// Thread safety: the parser is pure. A reader belongs to one event loop.
#ifndef SYNOD_COMMON_HTTP_SERVER_PROXY_PROTOCOL_H_
#define SYNOD_COMMON_HTTP_SERVER_PROXY_PROTOCOL_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/net/event_loop.h"

namespace synod {

struct ProxyHeader {
  size_t size = 0;
  // The client's host:port. Empty if the proxy itself is the client, as in a health check, or if
  // the client has no IP address.
  std::string client = {};
};

// Parses the header at the start of `bytes`. Returns nullopt if more bytes are needed, and
// InvalidArgument if they cannot be a header.
absl::StatusOr<std::optional<ProxyHeader>> ParseProxyHeader(absl::string_view bytes);

// Takes the header from a new connection, and leaves the bytes after it in the socket.
class ProxyHeaderReader final : public EventLoop::Handler {
 public:
  // Receives Cancelled if the proxy has closed the connection without sending anything.
  using Callback = std::function<void(ProxyHeaderReader*, const absl::StatusOr<ProxyHeader>&)>;

  // Takes ownership of `fd`. Calls `done` once, but never before returning.
  ProxyHeaderReader(EventLoop* loop, int fd, absl::Duration timeout, Callback done);
  ~ProxyHeaderReader() override;

  // Ends the reading with Cancelled.
  void Cancel() { Finish(absl::CancelledError()); }
  // Returns the socket, which the caller then owns. Precondition: `done` has been called.
  int ReleaseSocket();

 private:
  void OnEvents(uint32_t events) override;
  void Finish(const absl::StatusOr<ProxyHeader>& result);

  EventLoop& loop_;
  int fd_;
  Callback done_;  // Null once it has been called.
  EventLoop::TimerId timer_;
  std::string bytes_;  // The part of the header that has been taken from the socket.
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_SERVER_PROXY_PROTOCOL_H_
