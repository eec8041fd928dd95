#include "balancer/proxy/backend_pool.h"

#include <algorithm>
#include <cstddef>
#include <limits>
#include <utility>

#include "absl/algorithm/container.h"
#include "absl/strings/str_cat.h"
#include "common/etcd/metadata.h"
#include "common/limits/descriptor_budget.h"
#include "common/net/backoff.h"
#include "common/net/dialer.h"
#include "common/net/socket.h"

namespace synod::balancer {
namespace {

// Backoff after a failed connection attempt, to avoid redialing a dead backend on every call.
constexpr absl::Duration kInitialBackoff = absl::Milliseconds(50);
constexpr absl::Duration kMaxBackoff = absl::Seconds(1);

// Of the file descriptors reserved for backend connections, 7/8 are divided among the workers. The
// rest are left for the control plane.
size_t MaxConnectionsPerWorker(int threads) {
  return DescriptorBudget::ForProcess(threads).reserved / 8 * 7 / static_cast<size_t>(threads);
}

ClientConnectionOptions ConnectionOptions(const ProxyOptions& options, bool pings_enabled) {
  ClientConnectionOptions connection;
  connection.session.max_header_bytes = options.max_header_bytes;
  connection.session.header_hints = &etcd::kHeaderHints;
  connection.session.stream_window = static_cast<uint32_t>(options.stream_buffer_bytes);
  connection.session.connection_window = static_cast<uint32_t>(options.connection_buffer_bytes);
  // Apply backpressure only through per-stream flow control, so that one slow client cannot stall
  // the other streams on the connection.
  connection.session.early_release_bytes = std::numeric_limits<size_t>::max();
  connection.connect_timeout = options.connect_timeout;
  if (pings_enabled) connection.ping_interval = options.backend_ping_interval;
  connection.ping_timeout = options.backend_ping_timeout;
  connection.liveness_check_timeout = options.suspect_ping_timeout;
  return connection;
}

DialerOptions BackendDialerOptions(const ProxyOptions& options, const std::string& address,
                                   WorkPool* resolver) {
  return {.host_port = address,
          .tls = options.backend_tls.get(),
          .tls_server_name = TlsServerName(address, options.backend_dns_name),
          .resolver = options.resolve,
          .resolver_pool = resolver,
          .connect = options.connect};
}

}  // namespace

// The connections to one backend for one traffic class (unary calls or long-lived streams).
class BackendPool::ConnectionGroup final : public ClientConnection::Observer {
 public:
  ConnectionGroup(BackendPool* pool, const Backend& backend)
      : pool_(pool),
        address_(backend.address),
        name_(backend.name),
        dialer_(pool->loop_, BackendDialerOptions(pool->options_, address_, pool->resolver_),
                [this](Dialer::Result transport) { OnDialed(std::move(transport)); }) {}

  void RequestStream(Waiter* waiter);
  void CancelRequest(Waiter* waiter);
  void Retire();  // Retires all connections and fails the waiting calls.
  void CheckLiveness();
  void set_name(const std::string& name) { name_ = name; }
  const std::vector<std::unique_ptr<ClientConnection>>& connections() const { return connections_; }
  bool empty() const {
    return connections_.empty() && dialer_.pending_attempts() == 0 && waiters_.empty();
  }

  void OnReady() override;
  void OnConnectionClosed(ClientConnection* connection, absl::string_view reason) override;

 private:
  void AssignStream(Waiter* waiter, ClientConnection* connection);
  void PreemptOrReject(Waiter* waiter);
  ClientConnection* FindLeastLoaded() const;
  int ConnectingCount() const;      // Returns the number of connections being established.
  int LiveConnectionCount() const;  // Counts connections that are connecting or ready.
  bool CanOpenConnection() const;
  bool OpenConnection();  // Opens another connection. Returns false if that fails immediately.
  void OnDialed(Dialer::Result transport);
  void OnOpenFailed(absl::string_view reason);
  void ServeWaiters();
  void FailWaiters(bool unreachable, const std::string& reason);
  std::string StreamsExhaustedMessage() const;

  BackendPool* pool_;
  const std::string address_;
  std::string name_;  // Used in log lines.
  std::vector<std::unique_ptr<ClientConnection>> connections_;
  Dialer dialer_;
  std::deque<Waiter*> waiters_;
  StreamShares stream_shares_;  // Picks the stream to preempt when all streams are in use.
  Backoff backoff_{kInitialBackoff, kMaxBackoff};
  MonotonicTime next_connect_time_ = MonotonicTime::InfinitePast();
  std::string last_error_;
};

void BackendPool::ConnectionGroup::RequestStream(Waiter* waiter) {
  if (ClientConnection* best = FindLeastLoaded()) return AssignStream(waiter, best);
  if (ConnectingCount() == 0) {
    if (!CanOpenConnection()) return PreemptOrReject(waiter);
    if (pool_->loop_->now() >= next_connect_time_) OpenConnection();
    if (ConnectingCount() == 0) return waiter->OnNoConnection(/*unreachable=*/true, last_error_);
  }
  if (waiters_.size() >= kMaxWaitingCalls) {
    return waiter->OnNoConnection(
        /*unreachable=*/false,
        absl::StrCat(kMaxWaitingCalls, " calls are already waiting for a connection"));
  }
  waiters_.push_back(waiter);
}

void BackendPool::ConnectionGroup::AssignStream(Waiter* waiter, ClientConnection* connection) {
  stream_shares_.Register(waiter);
  waiter->OnConnection(connection);
}

void BackendPool::ConnectionGroup::PreemptOrReject(Waiter* waiter) {
  while (StreamShares::Holder* const victim =
             waiter->HasTriedAllBackends() ? stream_shares_.FindVictim(*waiter) : nullptr) {
    ClientConnection* const connection = victim->backend_connection();
    if (connection->state() != ClientConnection::State::kReady) {
      victim->Unregister();  // Its connection accepts no new streams, so preempting is useless.
      continue;
    }
    victim->Preempt();
    // Preempt() resets the stream, and that may cause the connection to stop accepting new streams.
    // In that case, there is room to open a new connection.
    const bool ready = connection->state() == ClientConnection::State::kReady;
    return ready ? AssignStream(waiter, connection) : RequestStream(waiter);
  }
  waiter->OnNoConnection(/*unreachable=*/false, StreamsExhaustedMessage());
}

void BackendPool::ConnectionGroup::CancelRequest(Waiter* waiter) {
  const auto found = absl::c_find(waiters_, waiter);
  if (found != waiters_.end()) waiters_.erase(found);
}

void BackendPool::ConnectionGroup::Retire() {
  for (auto& connection : connections_) connection->Retire();
  FailWaiters(/*unreachable=*/false, "backend was removed");
}

void BackendPool::ConnectionGroup::CheckLiveness() {
  for (auto& connection : connections_) connection->CheckLiveness();
}

void BackendPool::ConnectionGroup::OnReady() {
  dialer_.RecordSuccess();
  backoff_.Reset();
  next_connect_time_ = MonotonicTime::InfinitePast();
  ServeWaiters();
}

void BackendPool::ConnectionGroup::OnConnectionClosed(ClientConnection* connection,
                                                      absl::string_view reason) {
  const auto found = absl::c_find_if(
      connections_, [connection](const auto& owned) { return owned.get() == connection; });
  if (pool_->options_.log != nullptr && connection->stream_count() > 0) {
    pool_->options_.log->Warn("connection to backend lost")
        .With("backend", name_)
        .With("address", address_)
        .With("calls", connection->stream_count())
        .With("reason", reason);
  }
  pool_->loop_->DeleteLater(std::move(*found));
  connections_.erase(found);
  --pool_->total_connections_;
  if (!connection->established()) OnOpenFailed(reason);
}

ClientConnection* BackendPool::ConnectionGroup::FindLeastLoaded() const {
  ClientConnection* best = nullptr;
  for (const auto& connection : connections_) {
    if (!connection->HasCapacity()) continue;
    if (best == nullptr || connection->stream_count() < best->stream_count())
      best = connection.get();
  }
  return best;
}

int BackendPool::ConnectionGroup::ConnectingCount() const {
  return dialer_.pending_attempts() +
         static_cast<int>(absl::c_count_if(connections_, [](const auto& c) {
           return c->state() == ClientConnection::State::kConnecting;
         }));
}

int BackendPool::ConnectionGroup::LiveConnectionCount() const {
  return ConnectingCount() + static_cast<int>(absl::c_count_if(connections_, [](const auto& c) {
           return c->state() == ClientConnection::State::kReady;
         }));
}

// A group that already has a connection may open another only while the worker is below half of its
// connection limit. The other half is reserved so that every group can open its first connection.
bool BackendPool::ConnectionGroup::CanOpenConnection() const {
  const int live_count = LiveConnectionCount();
  return live_count < pool_->options_.max_connections_per_backend &&
         pool_->total_connections_ < pool_->max_connections_ / (live_count == 0 ? 1 : 2);
}

bool BackendPool::ConnectionGroup::OpenConnection() {
  const int previous_live_count = LiveConnectionCount();
  dialer_.Dial();
  return LiveConnectionCount() > previous_live_count;
}

void BackendPool::ConnectionGroup::OnDialed(Dialer::Result transport) {
  if (!transport.ok()) return OnOpenFailed(transport.status().message());
  connections_.push_back(std::make_unique<ClientConnection>(
      pool_->loop_, *std::move(transport),
      ConnectionOptions(pool_->options_, pool_->pings_enabled_), this));
  ++pool_->total_connections_;
  connections_.back()->Start();
}

void BackendPool::ConnectionGroup::OnOpenFailed(absl::string_view reason) {
  last_error_ = std::string(reason);
  // Try the other addresses that the name resolves to before backing off.
  if (dialer_.RecordFailure() && !waiters_.empty()) return dialer_.Dial();
  backoff_.Increase();
  next_connect_time_ = pool_->loop_->now() + backoff_.delay();
  if (ConnectingCount() == 0)
    FailWaiters(/*unreachable=*/LiveConnectionCount() == 0,
                LiveConnectionCount() == 0 ? last_error_ : StreamsExhaustedMessage());
}

void BackendPool::ConnectionGroup::ServeWaiters() {
  size_t streams_per_connection = 1;
  while (!waiters_.empty()) {
    ClientConnection* best = FindLeastLoaded();
    if (best == nullptr) break;
    Waiter* waiter = waiters_.front();
    waiters_.pop_front();
    AssignStream(waiter, best);
  }
  for (const auto& connection : connections_) {
    if (connection->state() != ClientConnection::State::kReady) continue;
    streams_per_connection = std::max<size_t>(streams_per_connection,
                                              connection->session().peer_max_concurrent_streams());
  }
  while (waiters_.size() > streams_per_connection * static_cast<size_t>(ConnectingCount()) &&
         CanOpenConnection()) {
    if (!OpenConnection()) break;
  }
  if (ConnectingCount() > 0) return;
  for (Waiter* waiter : std::exchange(waiters_, {})) PreemptOrReject(waiter);
}

void BackendPool::ConnectionGroup::FailWaiters(bool unreachable, const std::string& reason) {
  for (Waiter* waiter : std::exchange(waiters_, {})) waiter->OnNoConnection(unreachable, reason);
}

std::string BackendPool::ConnectionGroup::StreamsExhaustedMessage() const {
  return absl::StrCat("all ", LiveConnectionCount(),
                      " connections are at their stream limit (at most ",
                      pool_->options_.max_connections_per_backend,
                      " connections per worker); raise the backend's MAX_CONCURRENT_STREAMS or add "
                      "backends");
}

BackendPool::BackendPool(EventLoop* loop, WorkPool* resolver, const ProxyOptions& options)
    : loop_(loop),
      resolver_(resolver),
      options_(options),
      max_connections_(MaxConnectionsPerWorker(options.threads)) {}

BackendPool::~BackendPool() = default;

void BackendPool::RequestStream(const Backend& backend, TrafficClass traffic_class,
                                Waiter* waiter) {
  std::unique_ptr<ConnectionGroup>& group =
      groups_[static_cast<size_t>(traffic_class)][backend.address];
  if (group == nullptr) group = std::make_unique<ConnectionGroup>(this, backend);
  group->RequestStream(waiter);
}

void BackendPool::CancelRequest(const std::string& address, TrafficClass traffic_class,
                                Waiter* waiter) {
  ConnectionGroupMap& groups = groups_[static_cast<size_t>(traffic_class)];
  const auto found = groups.find(address);
  if (found != groups.end()) found->second->CancelRequest(waiter);
}

void BackendPool::CloseAll(absl::string_view reason) {
  // Collect the connections first. Closing a connection causes its calls to be retried, and the
  // retries may add groups and connections during the iteration.
  std::vector<ClientConnection*> open_connections;
  for (const ConnectionGroupMap& groups : groups_) {
    for (const auto& [address, group] : groups) {
      for (const auto& connection : group->connections()) {
        if (connection->established()) open_connections.push_back(connection.get());
      }
    }
  }
  for (ClientConnection* connection : open_connections) connection->Retire();
  for (ClientConnection* connection : open_connections) connection->session().Close(reason);
}

void BackendPool::SetView(const View& view) {
  // In generic mode, the backends are arbitrary gRPC servers, which may treat pings as abuse (gRFC
  // A8). Synod nodes allow them.
  pings_enabled_ = !view.generic;
  // If the cluster has changed, no watch or keep-alive stream may stay connected to the old one.
  if (cluster_uuid_ != view.cluster_uuid &&
      !std::exchange(cluster_uuid_, view.cluster_uuid).empty()) {
    CloseAll("the balancer no longer serves this cluster");
  }
  for (ConnectionGroupMap& groups : groups_) {
    std::vector<ConnectionGroup*> removed_groups;
    absl::erase_if(groups, [](const auto& entry) { return entry.second->empty(); });
    for (auto& [address, group] : groups) {
      const std::string& key = address;
      const auto backend =
          absl::c_find_if(view.backends, [&key](const auto& b) { return b.address == key; });
      if (backend == view.backends.end()) {
        removed_groups.push_back(group.get());
        continue;
      }
      group->set_name(backend->name);
      if (backend->state == BackendState::kConnecting) group->CheckLiveness();
    }
    // Do not call Retire() while iterating over the map. It fails the waiting calls, and their
    // retries may add a group to the map.
    for (ConnectionGroup* group : removed_groups) group->Retire();
  }
}

}  // namespace synod::balancer
