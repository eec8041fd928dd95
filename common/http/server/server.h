// A multithreaded HTTP/1.1 and HTTP/2 server. Each thread runs its own event loop, and the threads
// share only counters. GET requests are served by HttpServerOptions::endpoints. All other requests
// go to the thread's own HttpService.
#ifndef SYNOD_COMMON_HTTP_SERVER_SERVER_H_
#define SYNOD_COMMON_HTTP_SERVER_SERVER_H_

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "common/base/clock.h"
#include "common/http/server/server_connection.h"
#include "common/http/server/server_options.h"
#include "common/net/event_loop.h"

namespace synod {

// Connection statistics. Each thread keeps atomic counters, and HttpServer::counters() sums them.
template <class Number>
struct ConnectionCounters {
  Number open{0};
  Number memory_bytes{0};            // Counted against HttpServerOptions::exchange_memory_bytes.
  Number rejected_total{0};          // Rejected because of max_connections.
  Number closed_for_abuse_total{0};  // Closed for sending stream resets or frames too fast.
};

class ConnectionLimit;
class HttpServerThread;
struct ListeningSocket;

class HttpServer {
 public:
  // Called once per thread before any thread starts. While a server thread is running, only that
  // thread uses or deletes its service. The event loop outlives the service.
  using ServiceFactory = std::function<std::unique_ptr<HttpService>(EventLoop*)>;

  // Binds the listen addresses and starts the threads. Returns InvalidArgument for a malformed
  // address and FailedPrecondition for an address that is in use. `clock` must outlive the server.
  // If `make_service` is null, only options.endpoints are served.
  static absl::StatusOr<std::unique_ptr<HttpServer>> Start(
      HttpServerOptions options, const Clock* clock, const ServiceFactory& make_service = nullptr);
  ~HttpServer();

  // Returns the bound ports, in the order of the listen addresses. A Unix domain socket has port 0.
  const std::vector<uint16_t>& ports() const { return ports_; }

  ConnectionCounters<uint64_t> counters() const;

  // Shuts down gracefully. Stops accepting connections, sends GOAWAY frames, waits up to
  // `grace_period` for in-flight requests to finish, aborts the remaining requests, and closes the
  // connections. Returns when all requests have ended. Must not be called from a server thread.
  // Subsequent calls do nothing. The destructor drains with no grace period.
  void Drain(absl::Duration grace_period);

 private:
  explicit HttpServer(HttpServerOptions options);

  // Binds `address` and adds the new sockets to `sockets`, which is indexed by thread.
  absl::Status Listen(absl::string_view address,
                      std::vector<std::vector<ListeningSocket>>& sockets);

  const HttpServerOptions options_;
  const std::unique_ptr<ConnectionLimit> connection_limit_;
  std::vector<uint16_t> ports_;
  std::vector<std::string> socket_paths_;  // The Unix domain sockets to remove.
  std::vector<std::unique_ptr<HttpServerThread>> threads_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_SERVER_SERVER_H_
