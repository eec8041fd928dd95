#include "balancer/proxy/connection_pool.h"

#include <algorithm>
#include <cstddef>
#include <limits>
#include <utility>

#include "absl/algorithm/container.h"
#include "absl/strings/str_cat.h"
#include "balancer/proxy/flow_window.h"
#include "balancer/view/pool_activity.h"
#include "common/base/backoff.h"
#include "common/etcd/metadata.h"
#include "common/limits/descriptor_budget.h"
#include "common/net/dialer.h"
#include "common/net/socket.h"

namespace synod::balancer {
namespace {

// Backoff after a failed connection attempt, to avoid redialing a dead backend on every call.
constexpr absl::Duration kInitialBackoff = absl::Milliseconds(50);
constexpr absl::Duration kMaxBackoff = absl::Seconds(1);

// Idle connections are pinged, which keeps a worker busy if there are thousands. A Synod cluster
// has only a few, so this applies only to generic backends.
constexpr absl::Duration kMaxIdleTime = absl::Minutes(1);

bool IsIdleConnection(const std::unique_ptr<ClientConnection>& connection) {
  return connection->state() == ClientConnection::State::kReady && connection->stream_count() == 0;
}

// Of the file descriptors reserved for backend connections, 7/8 are divided among the workers. The
// rest are left for the control plane.
size_t MaxConnectionsPerWorker(int threads) {
  return DescriptorBudget::ForProcess(threads).reserved / 8 * 7 / static_cast<size_t>(threads);
}

ClientConnectionOptions ConnectionOptions(const ProxyOptions& options, bool generic) {
  ClientConnectionOptions connection;
  connection.session.max_header_bytes = options.max_header_bytes;
  connection.session.header_hints = &etcd::kHeaderHints;
  connection.session.stream_window = kInitialWindowBytes;
  connection.session.connection_window = NGHTTP2_MAX_WINDOW_SIZE / 2;
  // Apply backpressure only through per-stream flow control, so that one slow client cannot stall
  // the other streams on the connection.
  connection.session.early_release_bytes = std::numeric_limits<size_t>::max();
  connection.connect_timeout = options.connect_timeout;
  connection.ping_with_settings = generic;
  if (generic) connection.unresponsive_timeout = options.backend_unresponsive_timeout;
  connection.ping_interval = options.backend_ping_interval;
  connection.ping_timeout = options.backend_ping_timeout;
  connection.liveness_check_timeout = options.suspect_ping_timeout;
  return connection;
}

DialerOptions BackendDialerOptions(const ProxyOptions& options, const std::string& address,
                                   const BackendTls& tls, WorkPool* resolver) {
  return {.host_port = address,
          .tls = tls.context.get(),
          .tls_server_name = TlsServerName(address, tls.server_name),
          .resolver = options.resolve,
          .resolver_pool = resolver,
          .reuses_addresses = false,  // `resolve` knows whether the backend is still there.
          .connect = options.connect};
}

}  // namespace

// The connections to one backend for one traffic class (unary calls or long-lived streams).
class ConnectionPool::ConnectionGroup final : public ClientConnection::Observer {
 public:
  ConnectionGroup(ConnectionPool* pool, const Backend& backend)
      : shared_(pool->shared_),
        tls_(pool->tls_),
        generic_(pool->generic_),
        address_(backend.address),
        name_(backend.name),
        dialer_(shared_.loop,
                BackendDialerOptions(shared_.options, address_, tls_, shared_.resolver),
                [this](Dialer::Result transport) { OnDialed(std::move(transport)); }),
        use_position_(shared_.groups_by_use.end()) {}

  ~ConnectionGroup() override {
    shared_.loop->CancelTimer(lookup_timer_);
    ForgetUse();
  }

  void RequestStream(Waiter* waiter);
  void CancelRequest(Waiter* waiter);
  void Retire();  // Retires all connections and fails the waiting calls.
  void CheckLiveness();
  // Retires the idle connections of all generic groups that have had no call for kMaxIdleTime.
  static void RetireUnused(Shared& shared);
  void set_name(const std::string& name) { name_ = name; }
  const std::vector<std::unique_ptr<ClientConnection>>& connections() const { return connections_; }
  bool empty() const {
    return connections_.empty() && dialer_.pending_attempts() == 0 && waiters_.empty();
  }

  void OnReady() override;
  void OnTimeout(const ClientConnection& connection) override;
  void OnConnectionClosed(ClientConnection* connection, absl::string_view reason) override;

 private:
  void AssignStream(Waiter* waiter, ClientConnection* connection);
  void PreemptOrReject(Waiter* waiter);
  void RecordUse();
  void ForgetUse();
  bool RetireIdleConnection();  // Searches all groups. Returns false if it finds none.
  ClientConnection* FindLeastLoaded() const;
  int ConnectingCount() const;      // Returns the number of connections being established.
  int LiveConnectionCount() const;  // Counts connections that are connecting or ready.
  bool CanOpenConnection() const;
  bool OpenConnection();  // Opens another connection. Returns false if that fails immediately.
  void OnDialed(Dialer::Result transport);
  void OnSlowLookup();
  // Fails the waiters for which `stays` returns false.
  void DismissWaiters(bool (Waiter::*stays)() const, absl::string_view reason);
  void OnOpenFailed(absl::string_view reason);
  void ServeWaiters();
  void FailWaiters(bool unreachable, const std::string& reason);
  std::string StreamsExhaustedMessage() const;

  Shared& shared_;
  const BackendTls tls_;
  const bool generic_;
  const std::string address_;
  std::string name_;  // Used in log lines.
  std::vector<std::unique_ptr<ClientConnection>> connections_;
  Dialer dialer_;
  std::list<ConnectionGroup*>::iterator use_position_;  // In Shared::groups_by_use, or its end.
  MonotonicTime use_time_;
  EventLoop::TimerId lookup_timer_{};
  std::deque<Waiter*> waiters_;
  StreamShares stream_shares_;  // Picks the stream to preempt when all streams are in use.
  Backoff backoff_{kInitialBackoff, kMaxBackoff};
  MonotonicTime next_connect_time_ = MonotonicTime::InfinitePast();
  std::string last_error_;
};

void ConnectionPool::ConnectionGroup::RequestStream(Waiter* waiter) {
  RecordUse();
  if (ClientConnection* best = FindLeastLoaded()) return AssignStream(waiter, best);
  if (ConnectingCount() == 0) {
    if (!CanOpenConnection() && (LiveConnectionCount() > 0 || !RetireIdleConnection()))
      return PreemptOrReject(waiter);
    if (shared_.loop->now() >= next_connect_time_) OpenConnection();
    if (ConnectingCount() == 0) return waiter->OnNoConnection(/*unreachable=*/true, last_error_);
  }
  waiters_.push_back(waiter);
  if (dialer_.is_resolving() && lookup_timer_ == EventLoop::TimerId())
    lookup_timer_ =
        shared_.loop->AddTimer(shared_.options.connect_timeout, [this] { OnSlowLookup(); });
}

void ConnectionPool::ConnectionGroup::RecordUse() {
  use_time_ = shared_.loop->now();
  std::list<ConnectionGroup*>& groups = shared_.groups_by_use;
  if (use_position_ == groups.end()) {
    use_position_ = groups.insert(groups.end(), this);
  } else {
    groups.splice(groups.end(), groups, use_position_);
  }
}

void ConnectionPool::ConnectionGroup::ForgetUse() {
  std::list<ConnectionGroup*>& groups = shared_.groups_by_use;
  if (use_position_ != groups.end()) groups.erase(std::exchange(use_position_, groups.end()));
}

void ConnectionPool::ConnectionGroup::RetireUnused(Shared& shared) {
  while (!shared.groups_by_use.empty()) {
    ConnectionGroup& group = *shared.groups_by_use.front();
    if (shared.loop->now() - group.use_time_ < kMaxIdleTime) return;
    for (const auto& connection : group.connections_) {
      if (group.generic_ && IsIdleConnection(connection)) connection->Retire();
    }
    group.LiveConnectionCount() == 0 ? group.ForgetUse() : group.RecordUse();
  }
}

// A retired connection without streams closes at the end of this turn of the event loop.
bool ConnectionPool::ConnectionGroup::RetireIdleConnection() {
  constexpr int kMaxBusyGroups = 64;  // Bounds the work for one call if all connections are in use.
  for (int busy_count = 0; busy_count < kMaxBusyGroups && !shared_.groups_by_use.empty();) {
    ConnectionGroup& group = *shared_.groups_by_use.front();
    if (const auto idle = std::ranges::find_if(group.connections_, IsIdleConnection);
        idle != group.connections_.end()) {
      (*idle)->Retire();
      return true;
    }
    if (&group != this && group.LiveConnectionCount() == 0) {
      group.ForgetUse();
    } else {
      group.RecordUse();
      ++busy_count;
    }
  }
  return false;
}

// A lookup cannot be interrupted. Only the calls that have no other backend keep waiting for it.
void ConnectionPool::ConnectionGroup::OnSlowLookup() {
  lookup_timer_ = {};
  if (!dialer_.is_resolving()) return;
  Logger::LimitReached(shared_.options.log, Limit::kBackendConnectTimeout).With("backend", name_);
  DismissWaiters(&Waiter::HasTriedAllBackends, "the DNS lookup timed out");
}

void ConnectionPool::ConnectionGroup::DismissWaiters(bool (Waiter::*stays)() const,
                                                     absl::string_view reason) {
  const auto can_leave = [stays](const Waiter* waiter) { return !(waiter->*stays)(); };
  std::vector<Waiter*> leaving;
  std::ranges::copy_if(waiters_, std::back_inserter(leaving), can_leave);
  std::erase_if(waiters_, can_leave);
  for (Waiter* waiter : leaving) waiter->OnNoConnection(/*unreachable=*/true, reason);
}

void ConnectionPool::ConnectionGroup::AssignStream(Waiter* waiter, ClientConnection* connection) {
  stream_shares_.Register(waiter);
  waiter->OnConnection(connection);
}

void ConnectionPool::ConnectionGroup::PreemptOrReject(Waiter* waiter) {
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
  Logger::LimitReached(shared_.options.log, Limit::kBackendStreams).With("backend", name_);
  waiter->OnNoConnection(/*unreachable=*/false, StreamsExhaustedMessage());
}

void ConnectionPool::ConnectionGroup::CancelRequest(Waiter* waiter) {
  const auto found = absl::c_find(waiters_, waiter);
  if (found != waiters_.end()) waiters_.erase(found);
}

void ConnectionPool::ConnectionGroup::Retire() {
  for (auto& connection : connections_) connection->Retire();
  FailWaiters(/*unreachable=*/false, "backend was removed");
}

void ConnectionPool::ConnectionGroup::CheckLiveness() {
  for (auto& connection : connections_) connection->CheckLiveness();
}

void ConnectionPool::ConnectionGroup::OnReady() {
  dialer_.RecordSuccess();
  backoff_.Reset();
  next_connect_time_ = MonotonicTime::InfinitePast();
  for (auto& connection : connections_) {
    if (connection->is_unresponsive()) connection->CheckLiveness();
  }
  ServeWaiters();
}

void ConnectionPool::ConnectionGroup::OnTimeout(const ClientConnection& connection) {
  Logger::LimitReached(shared_.options.log, connection.established()
                                                ? Limit::kBackendPingTimeout
                                                : Limit::kBackendConnectTimeout)
      .With("backend", name_);
  // A new connection shows whether the backend is paused or only this connection is dead.
  if (generic_ && connection.stream_count() > 0 && ConnectingCount() == 0 && CanOpenConnection())
    OpenConnection();
}

void ConnectionPool::ConnectionGroup::OnConnectionClosed(ClientConnection* connection,
                                                         absl::string_view reason) {
  const auto found = absl::c_find_if(
      connections_, [connection](const auto& owned) { return owned.get() == connection; });
  if (shared_.options.log != nullptr && connection->stream_count() > 0) {
    shared_.options.log->Warn("connection to backend lost")
        .With("backend", name_)
        .With("address", address_)
        .With("calls", connection->stream_count())
        .With("reason", reason);
  }
  shared_.loop->DeleteLater(std::move(*found));
  connections_.erase(found);
  --shared_.total_connections;
  if (connection->established()) return;
  const bool may_be_paused = generic_ && connection->is_unresponsive() &&
                             shared_.options.backend_unresponsive_timeout > absl::ZeroDuration();
  if (!may_be_paused) return OnOpenFailed(reason);
  if (!dialer_.RecordFailure()) DismissWaiters(&Waiter::MayKeepWaiting, reason);
  ServeWaiters();
}

ClientConnection* ConnectionPool::ConnectionGroup::FindLeastLoaded() const {
  ClientConnection* best = nullptr;
  for (const auto& connection : connections_) {
    if (!connection->HasCapacity()) continue;
    if (best == nullptr || connection->stream_count() < best->stream_count())
      best = connection.get();
  }
  return best;
}

int ConnectionPool::ConnectionGroup::ConnectingCount() const {
  return dialer_.pending_attempts() +
         static_cast<int>(absl::c_count_if(connections_, [](const auto& c) {
           return c->state() == ClientConnection::State::kConnecting;
         }));
}

int ConnectionPool::ConnectionGroup::LiveConnectionCount() const {
  return ConnectingCount() + static_cast<int>(absl::c_count_if(connections_, [](const auto& c) {
           return c->state() == ClientConnection::State::kReady;
         }));
}

// A group that already has a connection may open another only while the worker is below half of its
// connection limit. The other half is reserved so that every group can open its first connection.
bool ConnectionPool::ConnectionGroup::CanOpenConnection() const {
  const int live_count = LiveConnectionCount();
  return live_count < shared_.options.max_connections_per_backend &&
         shared_.total_connections < shared_.max_connections / (live_count == 0 ? 1 : 2);
}

bool ConnectionPool::ConnectionGroup::OpenConnection() {
  const int previous_live_count = LiveConnectionCount();
  dialer_.Dial();
  return LiveConnectionCount() > previous_live_count;
}

void ConnectionPool::ConnectionGroup::OnDialed(Dialer::Result transport) {
  if (!transport.ok()) return OnOpenFailed(transport.status().message());
  connections_.push_back(std::make_unique<ClientConnection>(
      shared_.loop, *std::move(transport), ConnectionOptions(shared_.options, generic_), this));
  ++shared_.total_connections;
  connections_.back()->Start();
}

void ConnectionPool::ConnectionGroup::OnOpenFailed(absl::string_view reason) {
  last_error_ = std::string(reason);
  // Try the other addresses that the name resolves to before backing off.
  if (dialer_.RecordFailure() && !waiters_.empty()) return dialer_.Dial();
  next_connect_time_ = shared_.loop->now() + backoff_.Next();
  if (ConnectingCount() == 0)
    FailWaiters(/*unreachable=*/LiveConnectionCount() == 0,
                LiveConnectionCount() == 0 ? last_error_ : StreamsExhaustedMessage());
}

void ConnectionPool::ConnectionGroup::ServeWaiters() {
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

void ConnectionPool::ConnectionGroup::FailWaiters(bool unreachable, const std::string& reason) {
  for (Waiter* waiter : std::exchange(waiters_, {})) waiter->OnNoConnection(unreachable, reason);
}

std::string ConnectionPool::ConnectionGroup::StreamsExhaustedMessage() const {
  return absl::StrCat("all ", LiveConnectionCount(),
                      " connections are at their stream limit (at most ",
                      shared_.options.max_connections_per_backend,
                      " connections per worker); raise the backend's MAX_CONCURRENT_STREAMS or "
                      "--max-backend-connections, or add backends");
}

ConnectionPool::Shared::Shared(EventLoop* event_loop, WorkPool* dns_resolver,
                               const ProxyOptions& proxy_options)
    : loop(event_loop),
      resolver(dns_resolver),
      options(proxy_options),
      max_connections(MaxConnectionsPerWorker(options.threads)) {}

ConnectionPool::ConnectionPool(Shared* shared) : shared_(*shared) {}

ConnectionPool::~ConnectionPool() = default;

void ConnectionPool::RequestStream(const Backend& backend, TrafficClass traffic_class,
                                   Waiter* waiter) {
  std::unique_ptr<ConnectionGroup>& group =
      groups_[static_cast<size_t>(traffic_class)][backend.address];
  if (group == nullptr) group = std::make_unique<ConnectionGroup>(this, backend);
  if (activity_ != nullptr) activity_->OnCall();
  group->RequestStream(waiter);
}

void ConnectionPool::CancelRequest(const std::string& address, TrafficClass traffic_class,
                                   Waiter* waiter) {
  ConnectionGroupMap& groups = groups_[static_cast<size_t>(traffic_class)];
  const auto found = groups.find(address);
  if (found != groups.end()) found->second->CancelRequest(waiter);
}

void ConnectionPool::RetireIf(absl::FunctionRef<bool(const std::string&)> matches) {
  for (ConnectionGroupMap& groups : groups_) {
    for (auto& [address, group] : groups) {
      if (matches(address)) retired_groups_.push_back(std::move(group));
    }
    absl::erase_if(groups, [](const auto& entry) { return entry.second == nullptr; });
  }
  // This fails the waiting calls, whose retries may add groups to the maps.
  FreeRetired();
}

void ConnectionPool::RetireAll() {
  RetireIf([](const std::string&) { return true; });
}

// A retired group gains a connection if it was still dialing.
void ConnectionPool::FreeRetired() {
  ConnectionGroup::RetireUnused(shared_);
  for (const auto& group : retired_groups_) group->Retire();
  std::erase_if(retired_groups_, [](const auto& group) { return group->empty(); });
}

void ConnectionPool::CloseAll(absl::string_view reason) {
  RetireAll();
  for (const auto& group : retired_groups_) {
    while (!group->connections().empty()) group->connections().back()->session().Close(reason);
  }
}

void ConnectionPool::SetTls(const BackendTls& tls) {
  if (tls_ == tls) return;
  tls_ = tls;
  RetireAll();
}

void ConnectionPool::SetView(const View& view) {
  generic_ = view.generic;
  activity_ = view.activity;
  // If the cluster has changed, no watch or keep-alive stream may stay connected to the old one.
  const bool is_replaced = !cluster_uuid_.empty() && cluster_uuid_ != view.cluster_uuid;
  cluster_uuid_ = view.cluster_uuid;
  if (is_replaced) CloseAll("the balancer no longer serves this cluster");
  RetireIf([&view](const std::string& address) { return view.Find(address) == nullptr; });
  for (const Backend& backend : view.backends) {
    for (ConnectionGroupMap& groups : groups_) {
      const auto group = groups.find(backend.address);
      if (group == groups.end()) continue;
      if (group->second->empty()) {
        groups.erase(group);  // Ends its backoff, because the backend may have recovered.
        continue;
      }
      group->second->set_name(backend.name);
      if (!generic_ && backend.state == BackendState::kConnecting) group->second->CheckLiveness();
    }
  }
}

}  // namespace synod::balancer
