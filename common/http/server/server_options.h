// How an HTTP server listens, and what its clients may do.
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

// Selects a server's share of the file descriptors (common/base/descriptor_budget.h), and which
// connections it closes to admit a new one when that share is used up.
enum class ListenerRole : uint8_t {
  kControl,  // Peers, metrics, administration. Closes any connection without a request in progress.
  kClients,  // Closes only idle connections that have not started HTTP/2.
};

struct HttpServerOptions {
  std::string program = {};                       // who speaks in errors: "synod-node"
  std::vector<std::string> listen = {};           // URLs, or host:port; port 0 picks a free one
  std::shared_ptr<TlsContext> tls = {};           // for https:// among them
  int threads = 1;                                // at least one
  std::shared_ptr<HttpEndpoints> endpoints = {};  // for GET; without them every path is a 404
  Logger* logger = nullptr;  // hears of clients whose connection was ended for what they did
  ListenerRole role = ListenerRole::kControl;
  AllowedHosts allowed_hosts = {};  // Requests for any other host get status 421.

  // Bounds. Each has a counter and a clear refusal.
  size_t max_connections = 10'000;  // Lowered to the share of the role.
  // Per thread, for the headers and buffers of exchanges. Beyond it, connections that hold more
  // than their share get no new streams. Shares are equal among hosts, and then within each host.
  size_t exchange_memory_bytes = 128 << 20;
  uint32_t max_streams_per_connection = 1'000;
  size_t max_header_bytes = 16 << 10;
  size_t stream_buffer_bytes = 64 << 10;     // the flow-control window we grant
  size_t connection_buffer_bytes = 1 << 20;  // ditto
  // Of request bytes that exchanges hold before the connection's window stays shut: so many do not
  // keep the connection's other streams waiting.
  size_t early_release_bytes = 4 << 20;
  absl::Duration header_timeout = absl::Seconds(10);  // preface, SETTINGS and each header section
  // How long a client's socket may refuse what is sent, and an exchange may wait for its client.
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
