#include "common/http/server/server.h"

#include <unistd.h>

#include <algorithm>
#include <utility>

#include "absl/cleanup/cleanup.h"
#include "absl/memory/memory.h"
#include "absl/strings/match.h"
#include "absl/strings/strip.h"
#include "common/base/check.h"
#include "common/base/status_macros.h"
#include "common/http/server/connection_limit.h"
#include "common/http/server/endpoint_exchange.h"
#include "common/http/server/server_thread.h"
#include "common/limits/descriptor_budget.h"
#include "common/net/socket.h"
#include "common/net/url.h"

namespace synod {
namespace {

class GetOnlyService final : public HttpService {
 public:
  std::unique_ptr<Exchange> Begin(const HeaderList&, ServerConnection* connection) override {
    return std::make_unique<EndpointExchange>(
        connection, HttpResponse{.status = 405, .body = "method not allowed; use GET\n"});
  }
};

std::unique_ptr<HttpService> MakeGetOnlyService(EventLoop*) {
  return std::make_unique<GetOnlyService>();
}

}  // namespace

HttpServer::HttpServer(HttpServerOptions options)
    : options_(std::move(options)),
      connection_limit_(std::make_unique<ConnectionLimit>(options_.max_connections)) {}

HttpServer::~HttpServer() {
  Drain(absl::ZeroDuration());
}

absl::StatusOr<std::unique_ptr<HttpServer>> HttpServer::Start(HttpServerOptions options,
                                                              const Clock* clock,
                                                              const ServiceFactory& make_service) {
  SYNOD_CHECK(options.threads >= 1) << "threads=" << options.threads;
  if (options.listen.empty()) return absl::InvalidArgumentError("no address to listen on");
  if (options.endpoints == nullptr) {
    options.endpoints = std::make_shared<HttpEndpoints>(std::map<std::string, HttpHandler>(),
                                                        "This port serves gRPC over HTTP/2.");
  }
  const DescriptorBudget budget = DescriptorBudget::ForProcess(options.threads);
  options.max_connections = std::min(options.max_connections, options.role == ListenerRole::kClients
                                                                  ? budget.client_connections
                                                                  : budget.control_connections);
  auto server = absl::WrapUnique(new HttpServer(std::move(options)));
  const auto thread_count = static_cast<size_t>(server->options_.threads);
  std::vector<std::vector<ListeningSocket>> sockets(thread_count);  // Indexed by thread.
  auto close_all = absl::MakeCleanup([&sockets] {
    for (const auto& thread_sockets : sockets) {
      for (const ListeningSocket& socket : thread_sockets) close(socket.fd);
    }
  });
  for (const std::string& address : server->options_.listen) {
    RETURN_IF_ERROR(server->Listen(address, sockets));
  }
  std::move(close_all).Cancel();
  for (const auto& thread_sockets : sockets) {
    server->threads_.push_back(std::make_unique<HttpServerThread>(
        thread_sockets, server->options_, server->connection_limit_.get(), clock,
        make_service ? make_service : MakeGetOnlyService));
  }
  for (auto& thread : server->threads_) thread->Start(server->threads_);
  return server;
}

absl::Status HttpServer::Listen(absl::string_view address,
                                std::vector<std::vector<ListeningSocket>>& sockets) {
  const bool tls = absl::StartsWith(address, "https://") || absl::StartsWith(address, "unixs:");
  SYNOD_CHECK(!tls || options_.tls != nullptr) << address;
  if (HasUnixScheme(address)) {
    ASSIGN_OR_RETURN(const ServerUrl url, ParseServerUrl(address));
    ASSIGN_OR_RETURN(const int fd, ListenUnix(url.socket_path));
    socket_paths_.push_back(url.socket_path);
    ports_.push_back(0);
    // Unix domain sockets cannot share an address. The first thread accepts for all threads.
    sockets.front().push_back({fd, tls});
    return absl::OkStatus();
  }
  absl::ConsumePrefix(&address, tls ? "https://" : "http://");
  ASSIGN_OR_RETURN(const std::vector<int> listeners,
                   ListenAll(std::string(address), options_.threads, options_.share_port));
  ports_.push_back(LocalPort(listeners.front()));
  for (size_t i = 0; i < sockets.size(); ++i) sockets[i].push_back({listeners[i], tls});
  return absl::OkStatus();
}

ConnectionCounters<uint64_t> HttpServer::counters() const {
  ConnectionCounters<uint64_t> sum;
  for (const auto& thread : threads_) {
    sum.open += thread->counters().open;
    sum.rejected_total += thread->counters().rejected_total;
    sum.closed_for_abuse_total += thread->counters().closed_for_abuse_total;
  }
  return sum;
}

void HttpServer::Drain(absl::Duration grace_period) {
  // Remove the files before closing the sockets. Afterward, they may belong to another process.
  for (const std::string& path : std::exchange(socket_paths_, {})) unlink(path.c_str());
  for (auto& thread : threads_) thread->Drain(grace_period);
  for (auto& thread : threads_) thread->Join();
}

}  // namespace synod
