// Receives the requests of one proxy thread. Finds the route and the pool of each, and assembles
// the call that serves it.
//
// Not thread-safe, except for the worker's counters.
#ifndef SYNOD_BALANCER_SERVER_DISPATCHER_H_
#define SYNOD_BALANCER_SERVER_DISPATCHER_H_

#include <cstdint>
#include <memory>

#include "balancer/cluster/cluster_worker.h"
#include "balancer/proxy/worker.h"
#include "common/base/clock.h"
#include "common/grpc/server_call.h"
#include "common/http/server/server_connection.h"

namespace synod {
class JsonGateway;
}  // namespace synod

namespace synod::balancer {

class Dispatcher final : public HttpService {
 public:
  // Dependencies shared by the threads of a proxy. See ProxyWorker::Shared for their lifetimes.
  struct Shared {
    ProxyWorker::Shared proxy;
    ClusterObservations& cluster;
    const Clock& clock;
    JsonGateway* gateway;  // Null unless there is a kEtcdPool.
  };
  Dispatcher(EventLoop* loop, const Shared& shared, uint64_t seed);

  // See ProxyWorker::SetRouting().
  void SetRouting(const Routing& routing, const PoolStatsMap& stats);
  ProxyWorker& worker() { return worker_; }

  void OnConnection(ServerConnection* client) override;
  std::unique_ptr<Exchange> Begin(const HeaderList& headers, ServerConnection* client) override;

 private:
  ProxyWorker worker_;
  ClusterWorker cluster_;  // Has calls in the worker's pools.
  NewestRevisions& newest_revisions_;
  JsonGateway* const gateway_;
  const GrpcServerLimits local_call_limits_;
  const std::shared_ptr<const void> client_counter_ = std::make_shared<char>();  // See ClientState.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_SERVER_DISPATCHER_H_
