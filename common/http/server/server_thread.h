// One thread of an HttpServer. It owns an event loop, a listening socket for each address, and a
// subset of the connections.
//
// The kernel picks the socket for a new connection by hashing the connection's addresses, which
// spreads the load unevenly when there are few clients. Each accepted connection is therefore
// handed to the thread with the fewest connections.
//
// Thread safety: the public functions may be called from any thread.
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
  bool tls = false;  // Connections on this socket use TLS.
};

class HttpServerThread final : public ServerConnection::Owner {
 public:
  // Takes ownership of the sockets. `options`, `limit`, and `clock` must outlive the thread.
  HttpServerThread(const std::vector<ListeningSocket>& listeners, const HttpServerOptions& options,
                   ConnectionLimit* limit, const Clock* clock,
                   const HttpServer::ServiceFactory& make_service);
  ~HttpServerThread() override;

  // Starts the thread. `all_threads` lists the threads of the server, including this one. They must
  // stay alive while this thread runs.
  void Start(absl::Span<const std::unique_ptr<HttpServerThread>> all_threads);

  // Starts draining. The thread exits when the last connection has closed. After `grace_period`, it
  // aborts any unfinished exchanges (requests in progress) and closes their connections.
  void Drain(absl::Duration grace_period);
  void Join();

  const ConnectionCounters<std::atomic<uint64_t>>& counters() const { return counters_; }

 private:
  class Listener;

  void OnClosedForAbuse() override { ++counters_.closed_for_abuse_total; }
  void OnConnectionClosed(ServerConnection* connection) override;
  bool ChargeMemory(const ServerConnection& connection, size_t old_bytes,
                    size_t new_bytes) override;

  void Accept(const Listener& listener, int max_connections);
  // Makes room for a new connection from `host` by closing the least recently used candidate. A
  // connection is a candidate if its IsEvictable() is true and it comes from `host` or from a host
  // with more connections. Returns false if no candidate is found on this thread.
  bool EvictConnectionFor(const std::string& host);
  void PauseAccepting();
  void Adopt(std::unique_ptr<Transport> transport, std::string host);
  HttpServerThread* LeastLoadedThread() const;
  void BeginDrain(absl::Duration grace_period);
  void AbortRemainingExchanges();
  void CloseRemainingConnections();

  const HttpServerOptions& options_;
  ConnectionLimit* const connection_limit_;
  EventLoop loop_;
  ConnectionCounters<std::atomic<uint64_t>> counters_;
  ConnectionRejector rejector_;  // Rejects connections that exceed the connection limit.
  std::unique_ptr<HttpService> service_;
  absl::Span<const std::unique_ptr<HttpServerThread>> all_threads_;
  std::vector<std::unique_ptr<Listener>> listeners_;  // Empty once draining has started.
  std::vector<std::unique_ptr<ServerConnection>> connections_;
  std::map<std::string, ServerConnection::HostUsage> usage_by_host_;
  size_t eviction_cursor_ = 0;  // Where EvictConnectionFor() resumes its scan of `connections_`.
  size_t exchange_bytes_ = 0;   // Counted against HttpServerOptions::exchange_memory_bytes.
  bool draining_ = false;
  std::thread thread_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_SERVER_SERVER_THREAD_H_
