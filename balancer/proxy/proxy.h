// The data plane: HTTP/2 in, HTTP/2 out, thread per core, frames forwarded without parsing
// messages.
//
// It knows connections, streams and frames; what a backend is worth it learns from the View, and
// what it measured it writes to the backends' stats.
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
#include "balancer/view/view.h"
#include "common/base/clock.h"
#include "common/base/work_pool.h"
#include "common/http/server/server.h"
#include "common/log/logger.h"
#include "common/net/socket.h"
#include "common/tls/tls_context.h"

namespace synod::balancer {

struct ProxyOptions {
  std::string listen = {};                       // host:port; port 0 picks a free one
  std::shared_ptr<TlsContext> tls = {};          // for the clients' connections; null: without TLS
  std::shared_ptr<TlsContext> backend_tls = {};  // for those to backends
  // The name in dns:///name, if any. Backends that are dialed by IP address must be certified for
  // it.
  std::string backend_dns_name = {};
  // Backends see a certificate of the balancer's, which is not its clients': calls say so, by the
  // metadata synod-forwarded.
  bool has_certificate = false;
  std::shared_ptr<HttpEndpoints> endpoints = {};  // for GET on the same port
  int threads = 1;                                // at least one
  Logger* log = nullptr;  // hears of connections that end with calls on them
  ListenerRole role = ListenerRole::kClients;
  AllowedHosts allowed_hosts = {};

  // The addresses of a backend's name; blocks.
  std::function<absl::StatusOr<std::vector<SocketAddress>>(const std::string&)> resolve =
      [](const std::string& name) { return Resolve(name, /*numeric_only=*/false); };
  // Starts a connection to a backend and returns its socket; does not block.
  std::function<absl::StatusOr<int>(const SocketAddress&)> connect = StartConnect;

  // Bounds. Each has a metric and a clear refusal. One client connection makes the proxy hold at
  // most 4 MiB + connection_buffer_bytes of requests that no backend took yet, and per stream
  // replay_buffer_bytes of its request and stream_buffer_bytes of the answer that the client does
  // not read: 5, 63 and 63 MiB by default. Watches share a connection, so streams are many. A call
  // whose client leaves its answer unread for half a minute ends; where there are many, after a
  // second. HttpServerOptions::exchange_memory_bytes bounds the sum over all connections.
  size_t max_client_connections = 10'000;
  uint32_t max_streams_per_client_connection = 1'000;
  size_t max_header_bytes = 16 << 10;
  size_t stream_buffer_bytes = 64 << 10;     // per direction: the flow-control window we grant
  size_t connection_buffer_bytes = 1 << 20;  // per connection: ditto
  size_t replay_buffer_bytes = 64 << 10;     // of a request kept for transparent replay
  int max_connections_per_backend = 16;      // per worker; one, until its streams run out
  absl::Duration connect_timeout = absl::Seconds(2);         // until the backend's HTTP/2 SETTINGS
  absl::Duration backend_ping_interval = absl::Seconds(10);  // of silence; cluster mode only
  absl::Duration backend_ping_timeout = absl::Seconds(5);
  // The same for a node that has fallen silent to the control plane.
  absl::Duration suspect_ping_timeout = absl::Milliseconds(500);
  absl::Duration header_timeout = absl::Seconds(10);  // a client's preface and first headers
  absl::Duration drain_timeout = absl::Seconds(10);
};

// What one worker counts, in atomic numbers, and the sum over all of them.
template <class Number>
struct CallCounters {
  Number open{0};
  Number total{0};
  Number rejections_total{0};   // answered by the balancer itself
  Number replays_total{0};      // transparent: the backend provably never processed the call
  Number retries_total{0};      // of methods that change nothing, by budget
  Number preemptions_total{0};  // gave their stream to another client
};

struct ProxyCounters {
  ConnectionCounters<uint64_t> connections = {};  // of clients
  CallCounters<uint64_t> calls = {};
};

struct Worker;

class Proxy {
 public:
  // Binds and starts the workers. InvalidArgument for a bad address; FailedPrecondition, with the
  // address, when it is in use.
  static absl::StatusOr<std::unique_ptr<Proxy>> Start(ProxyOptions options,
                                                      std::shared_ptr<const View> view,
                                                      const Clock* clock);
  ~Proxy();

  // The port in use.
  uint16_t port() const { return server_->ports().front(); }

  // Swaps the view in for every later pick; calls under way are not disturbed. Any thread.
  void SetView(std::shared_ptr<const View> view);

  ProxyCounters counters() const;

  // Stops accepting, sends GOAWAY twice, waits for the streams up to drain_timeout, ends those that
  // are left with UNAVAILABLE, closes and joins. Any thread but a worker. The destructor does it,
  // too; a second call does nothing.
  void Drain() { server_->Drain(options_.drain_timeout); }

 private:
  explicit Proxy(ProxyOptions options);

  const ProxyOptions options_;
  std::unique_ptr<HttpServer> server_;
  std::vector<Worker*> workers_;  // the server's
  // After the server, so that it is gone before the loops it posts to.
  WorkPool resolver_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_PROXY_H_
