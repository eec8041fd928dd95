// Listen addresses and client limits of an HTTP server.
#ifndef SYNOD_COMMON_HTTP_SERVER_SERVER_OPTIONS_H_
#define SYNOD_COMMON_HTTP_SERVER_SERVER_OPTIONS_H_

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "common/http/server/endpoints.h"
#include "common/http/server/origin_policy.h"
#include "common/log/logger.h"
#include "common/tls/tls_context.h"

namespace synod {

// Determines a server's share of the file descriptors (common/limits/descriptor_budget.h), and
// which connections it may evict to admit a new one when that share is used up.
enum class ListenerRole : uint8_t {
  // Peers, metrics, and administration. May evict any connection without an active request.
  kControl,
  kClients,  // May evict only idle connections that have not started HTTP/2.
};

struct HttpServerOptions {
  std::string program = {};                       // Prefix of error messages, e.g. "synod-node".
  std::vector<std::string> listen = {};           // URLs or host:port. Port 0 picks a free port.
  std::shared_ptr<TlsContext> tls = {};           // Required for https:// addresses.
  int threads = 1;                                // Must be at least 1.
  std::shared_ptr<HttpEndpoints> endpoints = {};  // Serves GET. If null, every path returns 404.
  // Logs connections that are closed for client misbehavior. May be null.
  Logger* logger = nullptr;
  ListenerRole role = ListenerRole::kControl;
  AllowedHosts allowed_hosts = {};  // Requests for any other host get status 421.

  // Limits. Exceeding a limit increments a counter and returns an explicit error.
  size_t max_connections = 10'000;  // Capped at the role's share of file descriptors.
  // Per-thread memory limit for the headers and buffers of exchanges. Once it is exceeded,
  // connections that hold more than their share cannot open new streams. The memory is divided
  // equally among hosts, and then among the connections of each host.
  size_t exchange_memory_bytes = 128 << 20;
  uint32_t max_streams_per_connection = 1'000;
  size_t max_header_bytes = 16 << 10;
  size_t stream_buffer_bytes = 64 << 10;     // Flow-control window of a stream.
  size_t connection_buffer_bytes = 1 << 20;  // Flow-control window of a connection.
  // Request bytes that exchanges may hold without consuming the connection window. Up to this
  // amount, unread data does not block other streams on the connection.
  size_t early_release_bytes = 4 << 20;
  // Time limit for receiving the preface, the SETTINGS frame, and each header section.
  absl::Duration header_timeout = absl::Seconds(10);
  // Maximum time that writes to a client may be blocked, or that an exchange may wait for its
  // client.
  absl::Duration stall_timeout = absl::Seconds(30);

  // The following are checked once per header_timeout.
  // A client that has been silent for ping_interval is sent a PING and must respond within
  // ping_timeout. The defaults are etcd's.
  absl::Duration ping_interval = absl::Hours(2);
  absl::Duration ping_timeout = absl::Seconds(20);
  // A connection of this age is closed unless ServerConnection::MarkIdentified has been called.
  absl::Duration identify_timeout = absl::InfiniteDuration();
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_SERVER_SERVER_OPTIONS_H_
