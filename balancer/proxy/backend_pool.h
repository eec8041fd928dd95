// One worker's pool of backend connections. Connections are opened on demand and kept open. The
// pool adds connections when the existing ones reach their stream limit.
//
// A call is queued only while a connection is being established. The wait is limited to
// connect_timeout, and each backend's queue holds at most kMaxWaitingCalls calls. If all streams
// are in use and no more connections can be opened, the request for a stream fails immediately. As
// a last resort, a call that has tried all backends may take a stream from a client that holds more
// than its fair share (see stream_shares.h).
//
// Long-lived streams do not share connections with unary calls, so that bulk reads cannot starve a
// watch.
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
#include "common/base/work_pool.h"
#include "common/http/client_connection.h"
#include "common/net/event_loop.h"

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
    // Called when a stream on `connection` is available. The waiter holds the stream until it calls
    // Unregister().
    virtual void OnConnection(ClientConnection* connection) = 0;
    // Called when no stream is available. `unreachable` is true if the backend cannot be reached
    // and false if it is at capacity.
    virtual void OnNoConnection(bool unreachable, absl::string_view reason) = 0;
  };

  // `resolver` runs the blocking DNS lookups. It must be destroyed before `loop`.
  BackendPool(EventLoop* loop, WorkPool* resolver, const ProxyOptions& options);
  ~BackendPool();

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

 private:
  class ConnectionGroup;
  using ConnectionGroupMap = absl::flat_hash_map<std::string, std::unique_ptr<ConnectionGroup>>;

  void CloseAll(absl::string_view reason);

  EventLoop* loop_;
  WorkPool* resolver_;
  const ProxyOptions& options_;
  const size_t max_connections_;  // Derived from the file descriptor limit.
  size_t total_connections_ = 0;  // Total across all groups, including retired connections.
  bool pings_enabled_ = true;     // False if the backends are not Synod nodes (--generic).
  std::string cluster_uuid_;      // Cluster UUID in the latest view.
  std::array<ConnectionGroupMap, 2> groups_;  // Indexed by TrafficClass.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_BACKEND_POOL_H_
