// One worker's pool of backend connections. Connections are opened on demand and kept open. The
// pool adds connections when the existing ones reach their stream limit.
//
// Calls are queued only while a connection is being established, for at most connect_timeout and up
// to kMaxWaiting calls per backend. If all streams are in use and no more connections can be
// opened, the request fails immediately. A call that has tried all backends may instead preempt a
// stream of a client that holds many more (see stream_shares.h).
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
#include "common/base/work_pool.h"
#include "common/http/client_connection.h"
#include "common/net/event_loop.h"

namespace synod::balancer {

class BackendPool {
 public:
  enum class Lane { kCalls, kStreams };
  static constexpr size_t kMaxWaiting = 4096;

  class Waiter : public StreamShares::Holder {
   public:
    using Holder::Holder;
    // Returns true if the call has already tried every eligible backend.
    virtual bool HasTriedAllBackends() const = 0;
    // Grants the waiter one stream on `connection`, which it holds until Leave().
    virtual void OnConnection(ClientConnection* connection) = 0;
    // Reports that no stream is available. `failed` is true if the backend is unreachable and false
    // if it is at capacity.
    virtual void OnNoConnection(bool failed, absl::string_view reason) = 0;
  };

  // `resolver` runs the blocking DNS lookups. It must be destroyed before `loop`.
  BackendPool(EventLoop* loop, WorkPool* resolver, const ProxyOptions& options);
  ~BackendPool();

  // Requests a stream to `address`. Calls back `waiter` exactly once, possibly before returning.
  void Request(const std::string& address, Lane lane, Waiter* waiter);
  // Cancels a pending request.
  void Cancel(const std::string& address, Lane lane, Waiter* waiter);

  // Retires the connections to backends that are not in `view`. Checks the liveness of connections
  // to nodes that the control plane cannot reach, so that calls stuck on them are retried or fail
  // with an unknown outcome. Closes all connections if the cluster has changed.
  void SetView(const View& view);

 private:
  class Group;
  using Groups = absl::flat_hash_map<std::string, std::unique_ptr<Group>>;

  void CloseAll(absl::string_view reason);

  EventLoop* loop_;
  WorkPool* resolver_;
  const ProxyOptions& options_;
  const size_t max_connections_;  // This worker's share of the file descriptors.
  size_t connections_ = 0;        // Total across all groups, including retired connections.
  bool ping_ = true;
  std::string cluster_uuid_;      // UUID from the latest view.
  std::array<Groups, 2> groups_;  // Indexed by Lane.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_BACKEND_POOL_H_
