// The data plane: a thread-per-core HTTP/2 proxy that forwards frames. It parses only the messages
// of the streams that it can resume (see resumable_call.h).
//
// The proxy reads the state of the backends from the View, an immutable routing table that the
// control plane publishes (balancer/view/view.h). It writes its own measurements to each backend's
// BackendStats.
#ifndef SYNOD_BALANCER_PROXY_PROXY_H_
#define SYNOD_BALANCER_PROXY_PROXY_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "balancer/failover/call_state_machine.h"
#include "balancer/policies/retry.h"
#include "balancer/proxy/access_log.h"
#include "balancer/view/view.h"
#include "common/base/clock.h"
#include "common/base/work_pool.h"
#include "common/http/server/server.h"
#include "common/limits/memory_budget.h"
#include "common/log/logger.h"
#include "common/net/dialer.h"
#include "common/net/socket.h"
#include "common/tls/tls_context.h"

namespace synod::balancer {

// See ProxyOptions::identify_callers.
inline constexpr char kCallerAddressKey[] = "synod-caller-address";
inline constexpr char kCallerCertificateKey[] = "synod-caller-certificate";

struct ProxyOptions {
  std::string listen = {};                       // host:port. Port 0 selects a free port.
  std::shared_ptr<TlsContext> tls = {};          // For client connections. Null disables TLS.
  std::shared_ptr<TlsContext> backend_tls = {};  // For backend connections. Null disables TLS.
  // If the backends are specified as dns:///name, this is the name. Otherwise, it is empty. A
  // backend that is dialed by IP address must present a certificate for this name.
  std::string backend_dns_name = {};
  // True if the balancer presents a client certificate to the backends. The proxy then adds a
  // `synod-forwarded` header to each call, so that nodes do not treat the certificate as the
  // client's identity.
  bool has_backend_client_cert = false;
  // If true, the common name in a client's certificate is passed on as the client's user name.
  bool forward_client_names = false;
  // If true, every call carries the client's address and the common name in its certificate as
  // percent-encoded metadata, which the client cannot forge.
  bool identify_callers = false;
  // Comma-separated URLs that clients see in the member list instead of the nodes' client URLs.
  std::string advertised_urls = {};
  bool share_port = false;                        // See HttpServerOptions::share_port.
  std::shared_ptr<HttpEndpoints> endpoints = {};  // HTTP GET endpoints on the same port.
  int threads = 1;                                // At least 1.
  std::shared_ptr<AccessLog> access_log = nullptr;
  Logger* log = nullptr;  // Receives warnings, such as lost connections. May be null.
  ListenerRole role = ListenerRole::kClients;  // Determines which connections may be evicted.
  AllowedHosts allowed_hosts = {};             // From --host-whitelist.

  // Resolves a backend's name. May block.
  NameLookup::Resolver resolve = NameLookup::SystemResolver;
  // Starts a non-blocking connection to a backend and returns the socket.
  std::function<absl::StatusOr<int>(const SocketAddress&)> connect = StartConnect;

  // Resource limits. When a limit is exceeded, the proxy increments a metric and returns an error.
  //
  // Per client connection, the proxy buffers at most:
  // - 4 MiB + connection_buffer_bytes of requests not yet sent to a backend (5 MiB by default)
  // - stream_buffer_bytes of the request per stream, kept for retries (63 MiB in total by default)
  // - stream_buffer_bytes of unread response per stream (63 MiB in total by default)
  //
  // Anything more that a call keeps in order to be retried counts against retry_memory_bytes, which
  // all clients share. If that memory runs out, the call continues but cannot be retried.
  //
  // max_streams_per_client_connection is high because a client may open many watches on one
  // connection. A call is reset if its client stops reading the response for 30 seconds. This
  // timeout drops to one second while the worker is buffering a lot of unread data.
  // HttpServerOptions::exchange_memory_bytes limits the total buffer memory of all connections.
  size_t max_client_connections = 10'000;
  uint32_t max_streams_per_client_connection = 1'000;
  size_t max_header_bytes = 16 << 10;
  size_t stream_buffer_bytes = 64 << 10;     // Stream flow-control window, per direction.
  size_t connection_buffer_bytes = 1 << 20;  // Connection flow-control window.
  size_t replay_buffer_bytes = 64 << 10;     // Per call, for the request and for the response.
  size_t retry_memory_bytes = 256 << 20;
  int max_connections_per_backend = 16;  // Per worker. Connections open on demand.
  RetryBudget::Options retry_budget = {};
  // How long a call may wait for the cluster to recover. If zero, the proxy also does not use
  // sessions, resume streams or move calls.
  absl::Duration max_wait = absl::ZeroDuration();
  // When a backend becomes ready, its share of the streams moves to it over this period.
  absl::Duration rebalance_period = absl::Seconds(10);
  // Time allowed for connecting to a backend and receiving its HTTP/2 SETTINGS frame.
  absl::Duration connect_timeout = absl::Seconds(2);
  // A backend connection is pinged after being idle for this long. No pings are sent in generic
  // mode (see View::generic).
  absl::Duration backend_ping_interval = absl::Seconds(10);
  absl::Duration backend_ping_timeout = absl::Seconds(5);
  // Ping timeout for a node that the control plane cannot reach.
  absl::Duration suspect_ping_timeout = absl::Milliseconds(500);
  // Time allowed for a client to send the HTTP/2 preface and its first request headers.
  absl::Duration header_timeout = absl::Seconds(10);
  absl::Duration drain_timeout = absl::Seconds(10);
};

struct ProxyCounters {
  ConnectionCounters<uint64_t> connections = {};  // Client connections.
  CallCounters<uint64_t> calls = {};
  // Calls that ended without a backend. BackendStats::completed counts all other calls.
  CallCountsByMethod unrouted_calls = {};
  std::vector<std::string> generic_paths = {};  // See MethodLabel().
  uint64_t access_log_dropped_total = 0;
};

struct Worker;

class Proxy {
 public:
  // Binds the listener and starts the workers. Returns InvalidArgument if the address is invalid
  // and FailedPrecondition if it is in use.
  static absl::StatusOr<std::unique_ptr<Proxy>> Start(ProxyOptions options,
                                                      std::shared_ptr<const View> view,
                                                      const Clock* clock);
  ~Proxy();

  // Returns the bound port.
  uint16_t port() const { return server_->ports().front(); }

  // Sets the view that is used to route new calls. Calls on backends that are no longer usable move
  // to other backends if possible. Thread-safe.
  void SetView(std::shared_ptr<const View> view);

  ProxyCounters counters() const;

  // Stops accepting connections, performs HTTP/2's graceful shutdown (two GOAWAY frames) and waits
  // up to drain_timeout for open calls to finish. Streams that would never finish, such as watches,
  // end at once. Then fails the remaining streams with UNAVAILABLE, closes the connections and
  // joins the workers. Idempotent, and also called by the destructor. Must not be called from a
  // worker thread.
  void Drain() { server_->Drain(options_.drain_timeout); }

 private:
  explicit Proxy(ProxyOptions options);

  const ProxyOptions options_;
  MemoryBudget retry_memory_;
  GenericMethods generic_methods_;
  CompletedCalls unrouted_calls_;
  std::unique_ptr<HttpServer> server_;
  std::vector<Worker*> workers_;  // Owned by server_.
  // Declared after server_ so that it is destroyed before the event loops that it posts to.
  WorkPool resolver_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_PROXY_H_
