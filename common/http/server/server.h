// An HTTP server: threads with an event loop each, which share nothing but counters. GET is
// answered by pages (HttpServerOptions), by HTTP/1.1 and HTTP/2; what any other request by HTTP/2
// means is up to the HttpService that each thread has of its own.
#ifndef SYNOD_COMMON_HTTP_SERVER_SERVER_H_
#define SYNOD_COMMON_HTTP_SERVER_SERVER_H_

#include <cstdint>
#include <functional>
#include <memory>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "common/base/clock.h"
#include "common/http/server/server_connection.h"
#include "common/http/server/server_options.h"
#include "common/net/event_loop.h"

namespace synod {

// What one thread counts, in atomic numbers, and the sum over all of them.
template <class Number>
struct ConnectionCounters {
  Number open{0};
  Number rejected_total{0};          // beyond max_connections
  Number closed_for_abuse_total{0};  // ended for resets or frames beyond their rate
};

class ConnectionLimit;
class HttpServerThread;

class HttpServer {
 public:
  // Called once for each thread, before any runs. The service is used and deleted on no other
  // thread while that runs, and the loop outlives it.
  using ServiceFactory = std::function<std::unique_ptr<HttpService>(EventLoop*)>;

  // Listens and starts the threads. InvalidArgument for a bad address; FailedPrecondition, with the
  // address, when it is in use. The clock outlives the server. Without `make_service` there are
  // only the pages of the options.
  static absl::StatusOr<std::unique_ptr<HttpServer>> Start(
      HttpServerOptions options, const Clock* clock, const ServiceFactory& make_service = nullptr);
  ~HttpServer();

  // Those in use, in the order of the addresses.
  const std::vector<uint16_t>& ports() const { return ports_; }

  ConnectionCounters<uint64_t> counters() const;

  // Stops accepting, sends GOAWAY twice, waits for the exchanges up to `grace`, aborts those that
  // are left, closes, and returns when all have ended. Any thread but the server's. The destructor
  // does it without grace; a second call does nothing.
  void Drain(absl::Duration grace);

 private:
  explicit HttpServer(HttpServerOptions options);

  const HttpServerOptions options_;
  const std::unique_ptr<ConnectionLimit> limit_;
  std::vector<uint16_t> ports_;
  std::vector<std::unique_ptr<HttpServerThread>> threads_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_SERVER_SERVER_H_
