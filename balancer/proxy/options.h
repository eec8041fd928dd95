// The settings of the data plane, and the pools and routes that it serves.
#ifndef SYNOD_BALANCER_PROXY_OPTIONS_H_
#define SYNOD_BALANCER_PROXY_OPTIONS_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "balancer/policies/retry.h"
#include "balancer/policies/route_table.h"
#include "balancer/proxy/access_log.h"
#include "balancer/view/view.h"
#include "common/http/server/server.h"
#include "common/log/logger.h"
#include "common/net/address_ranges.h"
#include "common/net/dialer.h"
#include "common/net/socket.h"
#include "common/tls/tls_context.h"
#include "common/tracing/tracer.h"

namespace synod::balancer {

// See ProxyOptions::identify_callers.
inline constexpr char kCallerAddressKey[] = "synod-caller-address";
inline constexpr char kCallerCertificateKey[] = "synod-caller-certificate";

inline constexpr char kBalancerIdKey[] = "synod-balancer-id";

// The name of the generic pool that --etcd-endpoints defines, which no other pool can have. Until
// the switch, it serves the calls that are routed to kDefaultPool (see cluster/switch).
inline constexpr char kEtcdPool[] = "(etcd)";

struct ProxyOptions {
  std::string listen = {};               // host:port. Port 0 selects a free port.
  std::shared_ptr<TlsContext> tls = {};  // For client connections. Null disables TLS.
  std::string service_listen = {};       // If not empty, a second port, for the generic pools only.
  AddressRanges proxy_protocol_senders = {};  // See HttpServerOptions.
  // A health check with this value of kBalancerIdKey has looped back, and is rejected.
  std::string balancer_id = {};
  // Clients whose x-forwarded-* headers are passed on to generic backends.
  AddressRanges trusted_proxies = {};
  // If true, the common name in a client's certificate is passed on as the client's user name.
  bool forward_client_names = false;
  bool align_writes = true;  // If false, every call to a sharded cluster has etcd::kAlignWritesKey.
  // If true, every call carries the client's address and the common name in its certificate as
  // percent-encoded metadata, which the client cannot forge.
  bool identify_callers = false;
  // Comma-separated URLs that clients see in the member list instead of the nodes' client URLs.
  // If empty, a client sees the URL that it has used, and those of the other balancers.
  std::string advertised_urls = {};
  std::string announced_url = {};                 // The value of etcd::kBalancerUrlKey, or empty.
  bool share_port = false;                        // See HttpServerOptions::share_port.
  std::shared_ptr<HttpEndpoints> endpoints = {};  // HTTP GET endpoints on the same port.
  int threads = 1;                                // At least 1.
  std::shared_ptr<AccessLog> access_log = nullptr;
  std::shared_ptr<tracing::Tracer> tracer = nullptr;
  Logger* log = nullptr;  // Receives warnings, such as lost connections. May be null.
  // Only a proxy with the role kControl forwards calls to the admin service.
  ListenerRole role = ListenerRole::kClients;
  AllowedHosts allowed_hosts = {};  // From --host-whitelist.
  // If set, receives each request first, and returns null to have the request forwarded.
  std::function<std::unique_ptr<Exchange>(const HeaderList&, ServerConnection*)> intercept = {};
  // If true, a forwarded call does not protect its connection from eviction under kControl.
  bool has_evictable_calls = false;

  // Resolves a backend's name. May block.
  NameLookup::Resolver resolve = NameLookup::SystemResolver;
  // Starts a non-blocking connection to a backend and returns the socket.
  std::function<absl::StatusOr<int>(const SocketAddress&)> connect = StartConnect;

  // Limits. docs/reference/limits.md describes them, and flow_window.h the use of buffer memory.
  size_t max_client_connections = SIZE_MAX;  // Capped by the file descriptor limit.
  uint32_t max_streams_per_client_connection = 20'000;
  size_t max_header_bytes = 64 << 10;
  int max_resets_per_second = HttpServerOptions().max_misuses_per_second;
  int max_control_frames_per_second = HttpServerOptions().max_control_frames_per_second;
  size_t buffer_memory_bytes = 128 << 20;  // Per worker, for calls and their data in transit.
  size_t max_window_bytes = 16 << 20;      // Per stream and direction.
  size_t replay_buffer_bytes = 64 << 10;   // Per call, for the request and for the response.
  // Memory for the data that calls keep in order to be retried. If it runs out, a call continues
  // but cannot be retried.
  size_t retry_memory_bytes = 256 << 20;
  int max_connections_per_backend = 64;  // Per worker. Connections open on demand.

  RetryBudget::Options retry_budget = {};
  // How long a call may wait for the cluster to recover. If zero, the proxy also does not use
  // sessions, resume streams or move calls.
  absl::Duration max_wait = absl::ZeroDuration();
  absl::Duration max_connection_age = absl::ZeroDuration();   // See HttpServerOptions.
  absl::Duration crash_threshold = kSuspectedCrashThreshold;  // See retry.h.
  // When a backend becomes ready, its share of the streams moves to it over this period.
  absl::Duration rebalance_period = absl::Seconds(10);
  // Time allowed for connecting to a backend and receiving its HTTP/2 SETTINGS frame.
  absl::Duration connect_timeout = absl::Seconds(2);
  // See connection_pool.h.
  absl::Duration backend_ping_interval = absl::InfiniteDuration();
  absl::Duration backend_ping_timeout = absl::Milliseconds(1500);
  absl::Duration backend_unresponsive_timeout = absl::ZeroDuration();
  // See BackendCall::CheckStall().
  absl::Duration backend_stall_timeout = absl::InfiniteDuration();
  // Ping timeout for a connection that other evidence suggests is dead.
  absl::Duration suspect_ping_timeout = absl::Milliseconds(500);
  // Time allowed for a client to send the HTTP/2 preface and its first request headers.
  absl::Duration header_timeout = absl::Seconds(10);
  absl::Duration client_ping_interval = HttpServerOptions().ping_interval;
  absl::Duration drain_timeout = absl::Seconds(10);
};

// The TLS settings for the connections to the backends of a pool.
struct BackendTls {
  bool operator==(const BackendTls&) const = default;

  std::shared_ptr<TlsContext> context = {};  // Null disables TLS.
  // If not empty, a backend that is dialed by IP address must present a certificate for this name.
  std::string server_name = {};
  // If true, each call gets a `synod-forwarded` header, so that nodes do not treat the balancer's
  // certificate as the client's identity.
  bool has_client_certificate = false;
  // If not empty, replaces the :authority of each call, even without TLS.
  std::string authority = {};
};

struct Routing {
  struct Pool {
    std::shared_ptr<const View> view;  // Also names the pool.
    BackendTls tls = {};
  };
  // Returns the routing that sends all calls to `pool`.
  static Routing To(Pool pool) {
    Routing routing;
    routing.routes.Add("", "", {.targets = {{pool.view->pool}}});
    routing.pools.push_back(std::move(pool));
    return routing;
  }

  std::vector<Pool> pools;
  RouteTable routes = {};  // Refers only to `pools`.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_OPTIONS_H_
