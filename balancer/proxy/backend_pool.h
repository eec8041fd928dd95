// One worker's pool of backend connections. Connections are opened on demand and kept open. The
// pool adds connections when the existing ones reach their stream limit.
//
// Calls are queued only while a connection is being established, for at most connect_timeout and up
// to kMaxWaitingCalls per backend. If all streams are in use and no more connections can be opened,
// the request fails immediately. A call that has tried all backends may instead preempt a stream of
// a client that holds many more streams than its own client (see stream_shares.h).
//
// Long-lived streams use separate connections, so that bulk reads cannot starve a watch.
//
// Not thread-safe.
#ifndef SYNOD_BALANCER_PROXY_BACKEND_POOL_H_
#define SYNOD_BALANCER_PROXY_BACKEND_POOL_H_

#include <array>
#include <memory>
#include <string>

#include "absl/container/flat_hash_map.h"
#include "absl/strings/string_view.h"
#include "balancer/proxy/proxy.h"
#include "balancer/proxy/stream_shares.h"
#include "balancer/view/view.h"
#include "common/http/client_connection.h"
#include "common/net/event_loop.h"
#include "common/sync/work_pool.h"

namespace synod::balancer {

class BackendPool {
 public:
  enum class TrafficClass { kUnary, kLongLived };
  static constexpr size_t kMaxWaitingCalls = 4096;

  class Waiter : public StreamShares::Holder {
   public:
    using Holder::Holder;
    // Returns true if the call has already tried every eligible backend.
    virtual bool HasTriedAllBackends() const = 0;
    // Grants the waiter one stream on `connection`. The waiter holds it until Unregister().
    virtual void OnConnection(ClientConnection* connection) = 0;
    // Reports that no stream is available. `unreachable` is true if the backend cannot be reached
    // and false if it is at capacity.
    virtual void OnNoConnection(bool unreachable, absl::string_view reason) = 0;
  };

  // `resolver` runs the blocking DNS lookups. It must be destroyed before `loop`.
  BackendPool(EventLoop* loop, WorkPool* resolver, const ProxyOptions& options);
  ~BackendPool();

  // Requests a stream to `address`. Calls back `waiter` exactly once, possibly before returning.
  void RequestStream(const std::string& address, TrafficClass traffic_class, Waiter* waiter);
  // Cancels a pending request.
  void CancelRequest(const std::string& address, TrafficClass traffic_class, Waiter* waiter);

  // Retires the connections to backends that are not in `view`. Checks the liveness of connections
  // to nodes that the control plane cannot reach, so that calls stuck on them are retried or fail
  // with an unknown outcome. Closes all connections if the cluster has changed.
  void SetView(const View& view);

 private:
  class ConnectionGroup;
  using ConnectionGroupMap = absl::flat_hash_map<std::string, std::unique_ptr<ConnectionGroup>>;

  void CloseAll(absl::string_view reason);

  EventLoop* loop_;
  WorkPool* resolver_;
  const ProxyOptions& options_;
  const size_t max_connections_;  // This worker's share of the file descriptors.
  size_t total_connections_ = 0;  // Total across all groups, including retired connections.
  bool pings_enabled_ = true;
  std::string cluster_uuid_;                  // UUID from the latest view.
  std::array<ConnectionGroupMap, 2> groups_;  // Indexed by TrafficClass.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_BACKEND_POOL_H_
