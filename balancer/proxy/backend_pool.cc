#include "balancer/proxy/backend_pool.h"

#include <algorithm>
#include <cstddef>
#include <limits>
#include <utility>

#include "absl/algorithm/container.h"
#include "absl/status/statusor.h"
#include "absl/strings/str_cat.h"
#include "common/base/descriptor_budget.h"
#include "common/net/socket.h"
#include "common/net/transport.h"

namespace synod::balancer {
namespace {

// Backoff after a failed connection attempt, so that not every call dials a dead backend.
constexpr absl::Duration kFirstBackoff = absl::Milliseconds(50);
constexpr absl::Duration kMaxBackoff = absl::Seconds(1);

// Leaves an eighth of the reserved descriptors to the control plane.
size_t MaxConnectionsPerWorker(int threads) {
  return DescriptorBudget::ForProcess(threads).reserved / 8 * 7 / static_cast<size_t>(threads);
}

ClientConnectionOptions ConnectionOptions(const ProxyOptions& options, bool ping) {
  ClientConnectionOptions connection;
  connection.session.max_header_bytes = options.max_header_bytes;
  connection.session.stream_window = static_cast<uint32_t>(options.stream_buffer_bytes);
  connection.session.connection_window = static_cast<uint32_t>(options.connection_buffer_bytes);
  // Rely on the stream windows alone, so that one slow client cannot stall the others.
  connection.session.early_release_bytes = std::numeric_limits<size_t>::max();
  connection.connect_timeout = options.connect_timeout;
  if (ping) connection.ping_interval = options.backend_ping_interval;
  connection.ping_timeout = options.backend_ping_timeout;
  connection.suspect_ping_timeout = options.suspect_ping_timeout;
  return connection;
}

}  // namespace

// The connections to one backend in one lane.
class BackendPool::Group final : public ClientConnection::Observer {
 public:
  Group(BackendPool* pool, std::string address) : pool_(pool), address_(std::move(address)) {}

  void Request(Waiter* waiter);
  void Cancel(Waiter* waiter);
  void Retire();
  void Suspect();
  const std::vector<std::unique_ptr<ClientConnection>>& connections() const { return connections_; }
  bool empty() const { return connections_.empty() && resolving_ == 0 && waiting_.empty(); }

  void OnReady() override;
  void OnConnectionClosed(ClientConnection* connection, absl::string_view reason) override;

 private:
  void Grant(Waiter* waiter, ClientConnection* connection);
  void PreemptOrReject(Waiter* waiter);
  ClientConnection* LeastLoaded() const;
  int Opening() const;  // Returns the number of connections being established.
  int Live() const;     // Returns the number of opening or ready connections.
  bool MayOpen() const;
  bool Open();  // Opens another connection. Returns false if that fails immediately.
  void StartOpening();
  void OnResolved(const absl::StatusOr<std::vector<SocketAddress>>& addresses);
  TlsSession NewTls(int fd) const;  // Returns null if TLS is disabled.
  void OnOpenFailed(absl::string_view reason);
  void ServeWaiting();
  void FailWaiting(bool failed, const std::string& reason);
  std::string StreamsExhaustedMessage() const;

  BackendPool* pool_;
  const std::string address_;
  std::vector<std::unique_ptr<ClientConnection>> connections_;
  int resolving_ = 0;
  size_t attempts_ = 0;       // Used to rotate through the resolved addresses.
  size_t address_count_ = 1;  // Number of addresses in the last DNS result.
  size_t failures_ = 0;       // Failed connection attempts since the last success.
  std::deque<Waiter*> waiting_;
  StreamShares shares_;
  absl::Duration backoff_;
  absl::Duration retry_at_ = -absl::InfiniteDuration();
  std::string last_error_;
};

void BackendPool::Group::Request(Waiter* waiter) {
  if (ClientConnection* best = LeastLoaded()) return Grant(waiter, best);
  if (Opening() == 0) {
    if (!MayOpen()) return PreemptOrReject(waiter);
    if (pool_->loop_->now() >= retry_at_) Open();
    if (Opening() == 0) return waiter->OnNoConnection(/*failed=*/true, last_error_);
  }
  if (waiting_.size() >= kMaxWaiting) {
    return waiter->OnNoConnection(
        /*failed=*/false, absl::StrCat(kMaxWaiting, " calls are already waiting for a connection"));
  }
  waiting_.push_back(waiter);
}

void BackendPool::Group::Grant(Waiter* waiter, ClientConnection* connection) {
  shares_.Add(waiter);
  waiter->OnConnection(connection);
}

void BackendPool::Group::PreemptOrReject(Waiter* waiter) {
  while (StreamShares::Holder* const victim =
             waiter->HasTriedAllBackends() ? shares_.FindVictim(*waiter) : nullptr) {
    ClientConnection* const connection = victim->backend();
    if (connection->state() != ClientConnection::State::kReady) {
      victim->Leave();  // The victim's stream cannot be reused.
      continue;
    }
    victim->Preempt();
    // The reset may have retired the connection, in which case a new one can be opened.
    const bool ready = connection->state() == ClientConnection::State::kReady;
    return ready ? Grant(waiter, connection) : Request(waiter);
  }
  waiter->OnNoConnection(/*failed=*/false, StreamsExhaustedMessage());
}

void BackendPool::Group::Cancel(Waiter* waiter) {
  const auto found = absl::c_find(waiting_, waiter);
  if (found != waiting_.end()) waiting_.erase(found);
}

void BackendPool::Group::Retire() {
  for (auto& connection : connections_) connection->Retire();
  FailWaiting(/*failed=*/false, "backend was removed");
}

void BackendPool::Group::Suspect() {
  for (auto& connection : connections_) connection->CheckLiveness();
}

void BackendPool::Group::OnReady() {
  failures_ = 0;
  backoff_ = absl::ZeroDuration();
  retry_at_ = -absl::InfiniteDuration();
  ServeWaiting();
}

void BackendPool::Group::OnConnectionClosed(ClientConnection* connection,
                                            absl::string_view reason) {
  const auto found = absl::c_find_if(
      connections_, [connection](const auto& owned) { return owned.get() == connection; });
  if (pool_->options_.log != nullptr && connection->streams() > 0) {
    pool_->options_.log->Warn("connection to backend lost")
        .With("backend", address_)
        .With("calls", connection->streams())
        .With("reason", reason);
  }
  pool_->loop_->DeleteLater(std::move(*found));
  connections_.erase(found);
  --pool_->connections_;
  if (!connection->established()) OnOpenFailed(reason);
}

ClientConnection* BackendPool::Group::LeastLoaded() const {
  ClientConnection* best = nullptr;
  for (const auto& connection : connections_) {
    if (!connection->HasCapacity()) continue;
    if (best == nullptr || connection->streams() < best->streams()) best = connection.get();
  }
  return best;
}

int BackendPool::Group::Opening() const {
  return resolving_ + static_cast<int>(absl::c_count_if(connections_, [](const auto& c) {
           return c->state() == ClientConnection::State::kConnecting;
         }));
}

int BackendPool::Group::Live() const {
  return Opening() + static_cast<int>(absl::c_count_if(connections_, [](const auto& c) {
           return c->state() == ClientConnection::State::kReady;
         }));
}

// Half of the worker's descriptors are reserved for the first connection of each group.
bool BackendPool::Group::MayOpen() const {
  const int live = Live();
  return live < pool_->options_.max_connections_per_backend &&
         pool_->connections_ < pool_->max_connections_ / (live == 0 ? 1 : 2);
}

bool BackendPool::Group::Open() {
  const int before = Live();
  StartOpening();
  return Live() > before;
}

void BackendPool::Group::StartOpening() {
  // A numeric address, the common case, does not need the resolver thread.
  const auto numeric = Resolve(address_, /*numeric_only=*/true);
  if (numeric.ok()) return OnResolved(numeric);
  // Capturing `this` is safe because SetView() keeps groups with a pending lookup.
  const bool posted = pool_->resolver_->Post([this, loop = pool_->loop_] {
    if (loop->stopping()) return;
    loop->Post([this, resolved = pool_->options_.resolve(address_)] {
      --resolving_;
      OnResolved(resolved);
    });
  });
  if (!posted) return OnOpenFailed("too many pending DNS lookups");
  ++resolving_;
}

TlsSession BackendPool::Group::NewTls(int fd) const {
  TlsContext* const tls = pool_->options_.backend_tls.get();
  return tls == nullptr
             ? nullptr
             : tls->Connect(fd, TlsServerName(address_, pool_->options_.backend_dns_name));
}

void BackendPool::Group::OnResolved(const absl::StatusOr<std::vector<SocketAddress>>& addresses) {
  if (!addresses.ok()) return OnOpenFailed(addresses.status().message());
  address_count_ = addresses->size();
  const absl::StatusOr<int> fd =
      pool_->options_.connect((*addresses)[attempts_++ % addresses->size()]);
  if (!fd.ok()) return OnOpenFailed(fd.status().message());
  connections_.push_back(std::make_unique<ClientConnection>(
      pool_->loop_, std::make_unique<Transport>(*fd, NewTls(*fd)),
      ConnectionOptions(pool_->options_, pool_->ping_), this));
  ++pool_->connections_;
  connections_.back()->Start();
}

void BackendPool::Group::OnOpenFailed(absl::string_view reason) {
  last_error_ = std::string(reason);
  // Try the other addresses that the name resolves to before backing off.
  if (++failures_ % address_count_ != 0 && !waiting_.empty()) return StartOpening();
  backoff_ = std::clamp(backoff_ * 2, kFirstBackoff, kMaxBackoff);
  retry_at_ = pool_->loop_->now() + backoff_;
  if (Opening() == 0)
    FailWaiting(/*failed=*/Live() == 0, Live() == 0 ? last_error_ : StreamsExhaustedMessage());
}

void BackendPool::Group::ServeWaiting() {
  size_t streams_per_connection = 1;
  while (!waiting_.empty()) {
    ClientConnection* best = LeastLoaded();
    if (best == nullptr) break;
    Waiter* waiter = waiting_.front();
    waiting_.pop_front();
    Grant(waiter, best);
  }
  for (const auto& connection : connections_) {
    if (connection->state() != ClientConnection::State::kReady) continue;
    streams_per_connection = std::max<size_t>(streams_per_connection,
                                              connection->session().peer_max_concurrent_streams());
  }
  while (waiting_.size() > streams_per_connection * static_cast<size_t>(Opening()) && MayOpen()) {
    if (!Open()) break;
  }
  if (Opening() > 0) return;
  for (Waiter* waiter : std::exchange(waiting_, {})) PreemptOrReject(waiter);
}

void BackendPool::Group::FailWaiting(bool failed, const std::string& reason) {
  for (Waiter* waiter : std::exchange(waiting_, {})) waiter->OnNoConnection(failed, reason);
}

std::string BackendPool::Group::StreamsExhaustedMessage() const {
  return absl::StrCat("all ", Live(), " connections are at their stream limit (at most ",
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

void BackendPool::Request(const std::string& address, Lane lane, Waiter* waiter) {
  std::unique_ptr<Group>& group = groups_[static_cast<size_t>(lane)][address];
  if (group == nullptr) group = std::make_unique<Group>(this, address);
  group->Request(waiter);
}

void BackendPool::Cancel(const std::string& address, Lane lane, Waiter* waiter) {
  Groups& groups = groups_[static_cast<size_t>(lane)];
  const auto found = groups.find(address);
  if (found != groups.end()) found->second->Cancel(waiter);
}

void BackendPool::CloseAll(absl::string_view reason) {
  // Closing a connection replays its calls, which may add groups and connections.
  std::vector<ClientConnection*> open;
  for (const Groups& groups : groups_) {
    for (const auto& [address, group] : groups) {
      for (const auto& connection : group->connections()) {
        if (connection->established()) open.push_back(connection.get());
      }
    }
  }
  for (ClientConnection* connection : open) connection->Retire();
  for (ClientConnection* connection : open) connection->session().Close(reason);
}

void BackendPool::SetView(const View& view) {
  // Arbitrary gRPC servers may treat pings as abuse (gRFC A8). Synod nodes allow them.
  ping_ = !view.generic;
  // Watch and keep-alive streams must not remain connected to the previous cluster.
  if (cluster_uuid_ != view.cluster_uuid &&
      !std::exchange(cluster_uuid_, view.cluster_uuid).empty()) {
    CloseAll("the balancer no longer serves this cluster");
  }
  for (Groups& groups : groups_) {
    std::vector<Group*> removed;
    absl::erase_if(groups, [](const auto& entry) { return entry.second->empty(); });
    for (auto& [address, group] : groups) {
      const std::string& key = address;
      const auto backend =
          absl::c_find_if(view.backends, [&key](const auto& b) { return b.address == key; });
      if (backend == view.backends.end()) {
        removed.push_back(group.get());
      } else if (backend->state == BackendState::kConnecting) {
        group->Suspect();
      }
    }
    // Retire outside the loop above, because a failed waiter retries and may add a group.
    for (Group* group : removed) group->Retire();
  }
}

}  // namespace synod::balancer
