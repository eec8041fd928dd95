#include "common/http/server/server.h"

#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <map>
#include <thread>
#include <tuple>
#include <utility>

#include "absl/cleanup/cleanup.h"
#include "absl/memory/memory.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "absl/types/span.h"
#include "common/base/check.h"
#include "common/base/status_macros.h"
#include "common/http/server/connection_limit.h"
#include "common/http/server/endpoint_exchange.h"
#include "common/http/server/proxy_protocol.h"
#include "common/limits/descriptor_budget.h"
#include "common/net/socket.h"
#include "common/net/transport.h"
#include "common/net/url.h"
#include "common/thread/thread.h"

namespace synod {
namespace {

constexpr int kMaxAcceptsPerIteration = 64;
constexpr size_t kMaxPendingProxyHeaders = 256;  // Per thread.
// Maximum number of connections examined when choosing one to evict. During a connection flood,
// this search runs for every new connection.
constexpr size_t kMaxEvictionCandidates = 256;
// Memory that every connection may use for its exchanges (requests in progress), regardless of how
// much other connections are using.
constexpr size_t kGuaranteedExchangeBytes = 32 << 10;
constexpr absl::Duration kAcceptPauseDuration = absl::Milliseconds(100);

// When the grace period of a drain ends, the remaining exchanges are aborted. This is the time
// allowed for writing their final responses.
constexpr absl::Duration kFinalWriteTimeout = absl::Milliseconds(500);

std::string RejectionMessage(const HttpServerOptions& options) {
  return absl::StrCat(options.program, ": too many connections (limit ", options.max_connections,
                      ", at most 90% per host); reuse connections or use another endpoint");
}

size_t MaxPendingRejections(const HttpServerOptions& options) {
  const size_t total = options.max_connections / kConnectionsPerPendingRejection;
  return std::clamp<size_t>(total / static_cast<size_t>(options.threads), 1, 64);
}

// The connection limit already bounds the total guaranteed memory.
size_t BudgetedBytes(size_t connection_bytes) {
  return connection_bytes - std::min(connection_bytes, kGuaranteedExchangeBytes);
}

std::string HostOf(const std::string& host_port) {
  return host_port.substr(0, host_port.rfind(':'));
}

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

struct ListeningSocket {
  int fd = -1;
  bool tls = false;  // Connections on this socket use TLS.
  size_t index = 0;  // Position in HttpServerOptions::listen.
};

// One thread of an HttpServer. It owns an event loop, a listening socket for each address, and a
// subset of the connections.
//
// The kernel picks the socket for a new connection by hashing the connection's addresses, which
// spreads the load unevenly when there are few clients. Each accepted connection is therefore
// handed to the thread with the fewest connections.
//
// Thread safety: the public functions may be called from any thread.
class HttpServerThread final : public ServerConnection::Owner, private EventLoop::Handler {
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
  bool HasRoom(const ServerConnection& connection, size_t old_bytes,
               size_t new_bytes) const override;
  void ChargeMemory(const ServerConnection& connection, size_t old_bytes,
                    size_t new_bytes) override;
  size_t free_memory_bytes() const override {
    return options_.exchange_memory_bytes -
           std::min(exchange_bytes_, options_.exchange_memory_bytes);
  }
  void ReclaimMemory() override { loop_.ScheduleFlush(this); }
  void OnFlush() override;  // Reclaims the memory.

  void Accept(const Listener& listener, int max_connections);
  // Counts the connection `fd` against the limit, or else rejects it and returns false.
  bool Admit(int fd, const std::string& host, const ListeningSocket& listener);
  void ReadProxyHeader(int fd, const std::string& proxy, const ListeningSocket& listener);
  void HandOver(int fd, const std::string& host, const ListeningSocket& listener);
  // Makes room for a new connection from `host` by closing the least recently used candidate. A
  // connection is a candidate if its IsEvictable() is true and it comes from `host` or from a host
  // with more connections. Returns false if no candidate is found on this thread.
  bool EvictConnectionFor(const std::string& host);
  void PauseAccepting();
  void Adopt(std::unique_ptr<Transport> transport, std::string host, size_t listener_index);
  HttpServerThread* LeastLoadedThread() const;
  void BeginDrain(absl::Duration grace_period);
  void StopIfDrained();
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
  std::map<ProxyHeaderReader*, std::unique_ptr<ProxyHeaderReader>> proxy_header_readers_;
  std::map<std::string, ServerConnection::HostUsage> usage_by_host_;
  size_t eviction_cursor_ = 0;  // Where EvictConnectionFor() resumes its scan of `connections_`.
  size_t exchange_bytes_ = 0;   // Counted against HttpServerOptions::exchange_memory_bytes.
  bool draining_ = false;
  std::thread thread_;
};

class HttpServerThread::Listener final : public EventLoop::Handler {
 public:
  Listener(HttpServerThread* thread, ListeningSocket socket) : thread_(thread), socket_(socket) {}
  ~Listener() override { close(socket_.fd); }

  int fd() const { return socket_.fd; }
  const ListeningSocket& socket() const { return socket_; }
  void OnEvents(uint32_t) override {
    if (!thread_->draining_) thread_->Accept(*this, kMaxAcceptsPerIteration);
  }

 private:
  HttpServerThread* const thread_;
  const ListeningSocket socket_;
};

HttpServerThread::HttpServerThread(const std::vector<ListeningSocket>& listeners,
                                   const HttpServerOptions& options, ConnectionLimit* limit,
                                   const Clock* clock,
                                   const HttpServer::ServiceFactory& make_service)
    : options_(options),
      connection_limit_(limit),
      loop_(clock),
      rejector_(&loop_, RejectionMessage(options), MaxPendingRejections(options)),
      service_(make_service(&loop_)) {
  for (const ListeningSocket& socket : listeners) {
    listeners_.push_back(std::make_unique<Listener>(this, socket));
  }
}

HttpServerThread::~HttpServerThread() {
  Join();
}

void HttpServerThread::Start(absl::Span<const std::unique_ptr<HttpServerThread>> all_threads) {
  all_threads_ = all_threads;
  for (const auto& listener : listeners_) loop_.Add(listener->fd(), EPOLLIN, listener.get());
  thread_ = StartThread(options_.thread_name, [this] { loop_.Run(); });
}

void HttpServerThread::Drain(absl::Duration grace_period) {
  loop_.Post([this, grace_period] { BeginDrain(grace_period); });
}

void HttpServerThread::Join() {
  if (thread_.joinable()) thread_.join();
}

void HttpServerThread::Accept(const Listener& listener, int max_connections) {
  for (int i = 0; i < max_connections; ++i) {
    const int fd = accept4(listener.fd(), nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd < 0) {
      if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM) {
        PauseAccepting();
      }
      return;
    }
    const std::string host = HostOf(PeerAddress(fd));
    if (options_.proxy_protocol_senders.Contains(host)) {
      ReadProxyHeader(fd, host, listener.socket());
    } else if (Admit(fd, host, listener.socket())) {
      HandOver(fd, host, listener.socket());
    }
  }
}

bool HttpServerThread::Admit(int fd, const std::string& host, const ListeningSocket& listener) {
  if (connection_limit_->Admit(host) ||
      (EvictConnectionFor(host) && connection_limit_->Admit(host)))
    return true;
  ++counters_.rejected_total;
  Logger::LimitReached(options_.logger, Limit::kConnections)
      .With("client", host)
      .With("max", options_.max_connections);
  if (listener.tls) {
    close(fd);  // Sending an error would require a TLS handshake.
  } else {
    rejector_.Add(fd);
  }
  return false;
}

void HttpServerThread::ReadProxyHeader(int fd, const std::string& proxy,
                                       const ListeningSocket& listener) {
  // The connection limit is shared by host, so it applies only once the client is known.
  if (proxy_header_readers_.size() >= kMaxPendingProxyHeaders) {
    ++counters_.rejected_total;
    Logger::LimitReached(options_.logger, Limit::kConnections)
        .With("client", proxy)
        .With("max", kMaxPendingProxyHeaders);
    close(fd);
    return;
  }
  const auto on_header = [this, fd, proxy, listener](ProxyHeaderReader* reader,
                                                     const absl::StatusOr<ProxyHeader>& header) {
    loop_.DeleteLater(std::move(proxy_header_readers_.extract(reader).mapped()));
    if (header.ok()) {
      reader->ReleaseSocket();
      const std::string host = header->client.empty() ? proxy : HostOf(header->client);
      if (Admit(fd, host, listener)) HandOver(fd, host, listener);
    } else if (!absl::IsCancelled(header.status()) && options_.logger != nullptr) {
      options_.logger->Warn("closed a connection with an invalid PROXY protocol header")
          .With("client", proxy)
          .With("error", header.status().message());
    }
    StopIfDrained();
  };
  auto reader = std::make_unique<ProxyHeaderReader>(&loop_, fd, options_.header_timeout, on_header);
  proxy_header_readers_.emplace(reader.get(), std::move(reader));
}

void HttpServerThread::HandOver(int fd, const std::string& host, const ListeningSocket& listener) {
  HttpServerThread* thread = draining_ ? this : LeastLoadedThread();  // Others may have stopped.
  // Count the connection before the handoff, so that the next LeastLoadedThread() call sees it.
  ++thread->counters_.open;
  SetConnectionOptions(fd);
  if (options_.role == ListenerRole::kClients) AllowPausedReader(fd);
  auto transport =
      std::make_unique<Transport>(fd, listener.tls ? options_.tls->Accept(fd) : nullptr);
  if (thread == this) return Adopt(std::move(transport), host, listener.index);
  // Post() requires a copyable task, hence the shared_ptr. If the target loop has stopped, the
  // task is destroyed without running, and the socket is closed with it.
  auto shared_transport = std::make_shared<std::unique_ptr<Transport>>(std::move(transport));
  thread->loop_.Post([thread, shared_transport, host, index = listener.index] {
    thread->Adopt(std::move(*shared_transport), host, index);
  });
}

bool HttpServerThread::EvictConnectionFor(const std::string& host) {
  const size_t host_connections = connection_limit_->ConnectionCount(host);
  ServerConnection* victim = nullptr;
  for (size_t i = 0; i < std::min(connections_.size(), kMaxEvictionCandidates); ++i) {
    ServerConnection* const candidate =
        connections_[eviction_cursor_++ % connections_.size()].get();
    if (!candidate->IsEvictable()) continue;
    if (victim != nullptr && victim->last_used_time() <= candidate->last_used_time()) continue;
    if (candidate->host() == host ||
        connection_limit_->ConnectionCount(candidate->host()) > host_connections)
      victim = candidate;
  }
  if (victim == nullptr) return false;
  Logger::LimitReached(options_.logger, Limit::kIdleConnections)
      .With("client", victim->host())
      .With("max", options_.max_connections);
  victim->Close("idle connection evicted at the connection limit");
  return true;
}

bool HttpServerThread::HasRoom(const ServerConnection& connection, size_t old_bytes,
                               size_t new_bytes) const {
  const size_t total = exchange_bytes_ - BudgetedBytes(old_bytes) + BudgetedBytes(new_bytes);
  const size_t budget = options_.exchange_memory_bytes;
  if (total <= std::max(budget, exchange_bytes_)) return true;
  const ServerConnection::HostUsage& host = *connection.host_usage;
  const size_t host_share = budget / usage_by_host_.size();
  if (BudgetedBytes(new_bytes) > host_share / host.connections) return false;
  // Each connection's share shrinks as connections are added, but existing connections keep the
  // memory that they already have. The total can therefore exceed the budget. Cap the total at
  // twice the budget, or at 1.5 times the budget if the requesting host already exceeds its share.
  return total <= (host.exchange_bytes > host_share ? budget + budget / 2 : 2 * budget);
}

void HttpServerThread::ChargeMemory(const ServerConnection& connection, size_t old_bytes,
                                    size_t new_bytes) {
  for (size_t* total : {&exchange_bytes_, &connection.host_usage->exchange_bytes})
    *total = *total - BudgetedBytes(old_bytes) + BudgetedBytes(new_bytes);
  counters_.memory_bytes.store(exchange_bytes_, std::memory_order_relaxed);
}

// Closing the connection is the only way to deliver UNAVAILABLE in the middle of a message.
void HttpServerThread::OnFlush() {
  for (;;) {
    // The exchanges of a closed connection may take a moment to release their memory.
    size_t total_bytes = 0;
    ServerConnection* victim = nullptr;
    std::pair<size_t, size_t> victim_usage;
    for (const auto& connection : connections_) {
      const size_t bytes = BudgetedBytes(connection->charged_bytes());
      if (bytes == 0 || connection->session().closed()) continue;
      total_bytes += bytes;
      const std::pair usage(connection->host_usage->exchange_bytes, bytes);
      if (usage > victim_usage) std::tie(victim, victim_usage) = std::pair(connection.get(), usage);
    }
    if (victim == nullptr || total_bytes < options_.exchange_memory_bytes) return;
    Logger::LimitReached(options_.logger, Limit::kSlowReader)
        .With("client", victim->host())
        .WithNumber("bytes", victim->charged_bytes());
    victim->Close("out of buffer memory");
  }
}

// When file descriptors are exhausted, accept4() fails but the listeners stay readable. Without a
// pause, the event loop would spin.
void HttpServerThread::PauseAccepting() {
  for (const auto& listener : listeners_) loop_.Modify(listener->fd(), 0, listener.get());
  loop_.AddTimer(kAcceptPauseDuration, [this] {
    for (const auto& listener : listeners_) loop_.Modify(listener->fd(), EPOLLIN, listener.get());
  });
}

void HttpServerThread::Adopt(std::unique_ptr<Transport> transport, std::string host,
                             size_t listener_index) {
  ServerConnection::HostUsage& usage = usage_by_host_[host];
  ++usage.connections;
  connections_.push_back(std::make_unique<ServerConnection>(
      &loop_, std::move(transport), std::move(host), options_, service_.get(), this));
  connections_.back()->index = connections_.size() - 1;
  connections_.back()->host_usage = &usage;
  connections_.back()->listener_index = listener_index;
  connections_.back()->Start();
  if (draining_) connections_.back()->Drain();
}

HttpServerThread* HttpServerThread::LeastLoadedThread() const {
  const auto load = [](const HttpServerThread* thread) -> uint64_t {
    return thread->counters_.open;
  };
  auto* least_loaded = const_cast<HttpServerThread*>(this);
  for (const auto& other_thread : all_threads_) {
    if (load(other_thread.get()) < load(least_loaded)) least_loaded = other_thread.get();
  }
  return least_loaded;
}

void HttpServerThread::OnConnectionClosed(ServerConnection* connection) {
  connection_limit_->Release(connection->host());
  if (--connection->host_usage->connections == 0) usage_by_host_.erase(connection->host());
  const size_t position = connection->index;
  loop_.DeleteLater(std::move(connections_[position]));
  if (position + 1 != connections_.size()) {
    connections_[position] = std::move(connections_.back());
    connections_[position]->index = position;
  }
  connections_.pop_back();
  --counters_.open;
  StopIfDrained();
}

void HttpServerThread::StopIfDrained() {
  if (draining_ && connections_.empty() && proxy_header_readers_.empty()) loop_.Stop();
}

void HttpServerThread::BeginDrain(absl::Duration grace_period) {
  if (std::exchange(draining_, true)) return;
  for (auto& listener : listeners_) {
    // Closing a listener resets the connections in its backlog, so accept them first.
    Accept(*listener, SOMAXCONN);
    loop_.Remove(listener->fd());
    loop_.DeleteLater(std::move(listener));
  }
  listeners_.clear();
  StopIfDrained();
  for (const auto& connection : connections_) connection->Drain();
  loop_.AddTimer(grace_period, [this] { AbortRemainingExchanges(); });
}

void HttpServerThread::AbortRemainingExchanges() {
  while (!proxy_header_readers_.empty()) proxy_header_readers_.begin()->first->Cancel();
  for (size_t i = connections_.size(); i > 0; --i) {
    connections_[i - 1]->Abort("server is shutting down and the drain timeout expired");
  }
  loop_.AddTimer(kFinalWriteTimeout, [this] { CloseRemainingConnections(); });
}

void HttpServerThread::CloseRemainingConnections() {
  for (size_t i = connections_.size(); i > 0; --i) {
    connections_[i - 1]->Close("the server has shut down");
  }
}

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
    sockets.front().push_back({fd, tls, ports_.size() - 1});
    return absl::OkStatus();
  }
  absl::ConsumePrefix(&address, tls ? "https://" : "http://");
  ASSIGN_OR_RETURN(const std::vector<int> listeners,
                   ListenAll(std::string(address), options_.threads, options_.share_port));
  ports_.push_back(LocalPort(listeners.front()));
  for (size_t i = 0; i < sockets.size(); ++i)
    sockets[i].push_back({listeners[i], tls, ports_.size() - 1});
  return absl::OkStatus();
}

ConnectionCounters<uint64_t> HttpServer::counters() const {
  ConnectionCounters<uint64_t> sum;
  for (const auto& thread : threads_) {
    sum.open += thread->counters().open;
    sum.memory_bytes += thread->counters().memory_bytes;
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
