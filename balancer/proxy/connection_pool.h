// One worker's connections to the backends of one pool. Connections are opened on demand and then
// reused. The pool adds connections when the existing ones reach their stream limit.
//
// A call is queued only while a connection is being established. The wait is limited to
// connect_timeout, unless the call has no other backend. If all streams are in use and no more
// connections can be opened, the request for a stream fails immediately. As a last resort, a call
// that has tried all backends may take a stream from a client that holds more than its fair share
// (see stream_shares.h).
//
// The file descriptors may not suffice for a connection to every backend. The first connection to
// a backend then replaces the idle connection that the worker has not used for the longest time.
//
// Long-lived streams do not share connections with unary calls, so that bulk reads cannot starve a
// watch. Lease renewals have their own connections, so that bulk events cannot delay them.
//
// A connection can die while its backend passes health checks, so a quiet connection is pinged. If
// a node does not respond, its connection is closed and the calls move. Calls to a generic backend
// cannot move, and the backend may only be paused. Its connection is therefore replaced for new
// calls, but closed only if the replacement works or backend_unresponsive_timeout expires.
//
// Not thread-safe.
#ifndef SYNOD_BALANCER_PROXY_CONNECTION_POOL_H_
#define SYNOD_BALANCER_PROXY_CONNECTION_POOL_H_

#include <algorithm>
#include <array>
#include <list>
#include <memory>
#include <string>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "absl/functional/function_ref.h"
#include "absl/strings/string_view.h"
#include "balancer/proxy/options.h"
#include "balancer/proxy/stream_shares.h"
#include "balancer/view/view.h"
#include "common/http/client_connection.h"
#include "common/net/event_loop.h"
#include "common/thread/work_pool.h"

namespace synod::balancer {

class ConnectionPool {
  class ConnectionGroup;

 public:
  enum class TrafficClass { kUnary, kLongLived, kRenewal };

  class Waiter : public StreamShares::Holder {
   public:
    using Holder::Holder;
    // Returns true if the call has already tried every eligible backend.
    virtual bool HasTriedAllBackends() const = 0;
    // Returns true if the call should outlast a timeout in connecting to a generic backend.
    virtual bool MayKeepWaiting() const = 0;
    // Called when a stream on `connection` is available. The waiter holds the stream until it calls
    // Unregister().
    virtual void OnConnection(ClientConnection* connection) = 0;
    // Called when no stream is available. `unreachable` is true if the backend cannot be reached
    // and false if it is at capacity.
    virtual void OnNoConnection(bool unreachable, absl::string_view reason) = 0;
  };

  // The state that the pools of one worker share.
  struct Shared {
    // `dns_resolver` runs the blocking lookups. It must be destroyed before `event_loop`.
    Shared(EventLoop* event_loop, WorkPool* dns_resolver, const ProxyOptions& proxy_options);

    EventLoop* const loop;
    WorkPool* const resolver;
    const ProxyOptions& options;
    const size_t max_connections;  // Derived from the file descriptor limit.
    size_t total_connections = 0;  // Includes retired connections.
    // The groups that may have an idle connection, starting with the least recently used.
    std::list<ConnectionGroup*> groups_by_use;
  };

  explicit ConnectionPool(Shared* shared);
  ~ConnectionPool();

  // Requests a stream to `backend`. Invokes either OnConnection() or OnNoConnection() on `waiter`,
  // possibly before returning.
  void RequestStream(const Backend& backend, TrafficClass traffic_class, Waiter* waiter);
  // Cancels a pending request for a stream.
  void CancelRequest(const std::string& address, TrafficClass traffic_class, Waiter* waiter);

  // Applies a new view of the cluster (see balancer/view/view.h). Connections to removed backends
  // are retired: they accept no new streams and close after the last stream ends. If the control
  // plane cannot reach a node, the pool pings its connections to that node, so that calls do not
  // stay stuck on a dead connection. If the view describes a different cluster, all connections are
  // closed.
  void SetView(const View& view);

  // Retires all connections if the settings have changed.
  void SetTls(const BackendTls& tls);
  const BackendTls& tls() const { return tls_; }

  void RetireAll();
  // Frees the state of removed backends that have no connections left, and retires the connections
  // to generic backends that have long been idle. Must be called periodically.
  void FreeRetired();
  bool empty() const {
    return std::ranges::all_of(groups_, std::ranges::empty) && retired_groups_.empty();
  }

 private:
  using ConnectionGroupMap = absl::flat_hash_map<std::string, std::unique_ptr<ConnectionGroup>>;

  void CloseAll(absl::string_view reason);

  void RetireIf(absl::FunctionRef<bool(const std::string& address)> matches);

  Shared& shared_;
  BackendTls tls_;
  bool generic_ = false;
  std::shared_ptr<PoolActivity> activity_;    // May be null.
  std::string cluster_uuid_;                  // Cluster UUID in the latest view.
  std::array<ConnectionGroupMap, 3> groups_;  // Indexed by TrafficClass.
  std::vector<std::unique_ptr<ConnectionGroup>> retired_groups_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_CONNECTION_POOL_H_
