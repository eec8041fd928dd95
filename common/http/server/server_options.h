// The options of an HTTP server: its listen addresses and the limits that it imposes on clients.
#ifndef SYNOD_COMMON_HTTP_SERVER_SERVER_OPTIONS_H_
#define SYNOD_COMMON_HTTP_SERVER_SERVER_OPTIONS_H_

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "common/http/header_hints.h"
#include "common/http/server/endpoints.h"
#include "common/http/server/origin_policy.h"
#include "common/log/logger.h"
#include "common/net/address_ranges.h"
#include "common/tls/tls_context.h"

namespace synod {

// Determines how many file descriptors a server may use (common/limits/descriptor_budget.h). The
// role also determines which connections may be evicted to make room for a new connection when the
// descriptors run out.
enum class ListenerRole : uint8_t {
  // For the peer, metrics, and admin ports. May evict any connection without an active request.
  // Rejects requests that a balancer has forwarded (see kViaBalancer).
  kControl,
  kClients,  // May evict only idle connections that have not started HTTP/2.
};

// A balancer appends this element to the Via header (RFC 9110, section 7.6.3) of the requests that
// it sends to generic backends. Users can register any address as such a backend, so they could
// otherwise reach control ports that only the balancer's machine may connect to.
inline constexpr char kViaBalancer[] = "2 synod-balancer";

struct HttpServerOptions {
  std::string program = {};                       // Prefix of error messages, e.g. "synod-node".
  std::vector<std::string> listen = {};           // URLs or host:port. Port 0 picks a free port.
  std::shared_ptr<TlsContext> tls = {};           // Required for https and unixs URLs.
  int threads = 1;                                // Must be at least 1.
  const char* thread_name = "http-loop";          // See StartThread().
  std::shared_ptr<HttpEndpoints> endpoints = {};  // Serves GET. If null, every path returns 404.
  // Logs connections that are closed because the client misbehaved. May be null.
  Logger* logger = nullptr;
  ListenerRole role = ListenerRole::kControl;
  AllowedHosts allowed_hosts = {};  // Requests for any other host get status 421.
  // Allows listening on a port that another process of the same user is listening on.
  bool share_port = false;
  // A connection from one of these addresses must start with a header of the PROXY protocol, and
  // then counts as a connection from the client that the header names.
  AddressRanges proxy_protocol_senders = {};
  bool interleave_streams = true;  // See SessionOptions.
  const HeaderHints* header_hints = &kGrpcHeaderHints;

  // Limits. Each time that a limit acts, it is reported to `logger` (common/log/limits.h).
  size_t max_connections = 10'000;  // Capped by the file descriptors available to `role`.
  // Per-thread memory limit for the headers and buffers of exchanges (requests in progress). Once
  // the limit is exceeded, connections that use more than their fair share cannot open new streams.
  // The fair share is computed by dividing the limit equally among the client hosts, and then among
  // the connections of each host.
  size_t exchange_memory_bytes = 128 << 20;
  uint32_t max_streams_per_connection = 1'000;
  size_t max_header_bytes = 16 << 10;
  size_t stream_buffer_bytes = 64 << 10;     // Flow-control window of a stream.
  size_t connection_buffer_bytes = 1 << 20;  // Flow-control window of a connection.
  // A connection may buffer this many unread request bytes without using up its flow-control
  // window. Below this limit, one stream's unread data does not block the other streams.
  size_t early_release_bytes = 4 << 20;
  // Time limit for receiving the HTTP/2 connection preface, the SETTINGS frame, and each header
  // section.
  absl::Duration header_timeout = absl::Seconds(10);
  // Maximum time that a write to a client may stay blocked, unless `role` is kClients. Also passed
  // to Exchange::CheckStall().
  absl::Duration stall_timeout = absl::Seconds(30);

  // Per-connection rate limits, each with a burst of ten seconds. Misuse is a rapid reset
  // (CVE-2023-44487) or an invalid frame. After a pause, the server reads calls together with their
  // cancellations, so a much lower limit would affect legitimate clients.
  int max_misuses_per_second = 1000;
  // Control frames are PING, SETTINGS and empty DATA frames. A gRPC client pings about once per
  // round trip while it receives data, so each DATA or HEADERS frame to the client allows one more.
  int max_control_frames_per_second = 100;

  // After this time, plus or minus 10%, an HTTP/2 connection accepts no new calls and closes when
  // its calls have ended (gRFC A9, with an unlimited grace period). Zero disables the limit.
  absl::Duration max_connection_age = absl::ZeroDuration();

  // The timeouts below are checked once every header_timeout.
  // A client that has been silent for ping_interval is sent a PING and must respond within
  // ping_timeout. The defaults are etcd's.
  absl::Duration ping_interval = absl::Hours(2);
  absl::Duration ping_timeout = absl::Seconds(20);
  // Time limit for a new client to identify itself. The connection is closed unless the service
  // calls ServerConnection::MarkIdentified() within this time.
  absl::Duration identify_timeout = absl::InfiniteDuration();
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_SERVER_SERVER_OPTIONS_H_
