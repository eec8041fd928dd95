// One thread of an HttpServer: an event loop, a listening socket for each address, and the
// connections it owns.
//
// A new connection goes to the thread that has the fewest, whichever socket accepted it: the
// kernel's spreading by address hash leaves few clients on few threads.
//
// Thread-safety: the public functions may be called from any thread.
#ifndef SYNOD_COMMON_HTTP_SERVER_SERVER_THREAD_H_
#define SYNOD_COMMON_HTTP_SERVER_SERVER_THREAD_H_

#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "absl/types/span.h"
#include "common/base/clock.h"
#include "common/http/server/connection_limit.h"
#include "common/http/server/connection_rejector.h"
#include "common/http/server/server.h"
#include "common/http/server/server_connection.h"
#include "common/http/server/server_options.h"
#include "common/net/event_loop.h"
#include "common/net/transport.h"

namespace synod {

struct ListeningSocket {
  int fd = -1;
  bool tls = false;  // who connects there speaks it
};

class HttpServerThread final : public ServerConnection::Owner {
 public:
  // Takes over the sockets. `options`, `limit` and `clock` outlive the thread.
  HttpServerThread(const std::vector<ListeningSocket>& listeners, const HttpServerOptions& options,
                   ConnectionLimit* limit, const Clock* clock,
                   const HttpServer::ServiceFactory& make_service);
  ~HttpServerThread() override;

  // `peers`: all threads of the server, this one among them; they outlive its run.
  void Start(absl::Span<const std::unique_ptr<HttpServerThread>> peers);

  // Begins to drain; the thread ends when the last client is gone, or after `grace` and the time it
  // takes to tell the exchanges that are left.
  void Drain(absl::Duration grace);
  void Join();

  const ConnectionCounters<std::atomic<uint64_t>>& counters() const { return counters_; }

 private:
  class Listener;

  void OnClosedForAbuse() override { ++counters_.closed_for_abuse_total; }
  void OnConnectionClosed(ServerConnection* connection) override;
  bool ChargeMemory(const ServerConnection& connection, size_t before, size_t after) override;

  void Accept(const Listener& listener);
  // Closes the least recently used evictable connection of `host`, or of a host that has more
  // connections. Returns false if this thread has none.
  bool EvictFor(const std::string& host);
  void PauseAccepting();
  void Adopt(std::unique_ptr<Transport> transport, std::string host);
  HttpServerThread* LeastLoaded() const;
  void BeginDrain(absl::Duration grace);
  void EndDrain();
  void CloseRemaining();

  const HttpServerOptions& options_;
  ConnectionLimit* const limit_;
  EventLoop loop_;
  ConnectionCounters<std::atomic<uint64_t>> counters_;
  ConnectionRejector rejector_;
  std::unique_ptr<HttpService> service_;
  absl::Span<const std::unique_ptr<HttpServerThread>> peers_;
  std::vector<std::unique_ptr<Listener>> listeners_;  // none once it drains
  std::vector<std::unique_ptr<ServerConnection>> connections_;
  std::map<std::string, ServerConnection::HostUsage> hosts_;
  size_t eviction_cursor_ = 0;
  size_t exchange_bytes_ = 0;  // Charged by all connections.
  bool draining_ = false;
  std::thread thread_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_SERVER_SERVER_THREAD_H_
