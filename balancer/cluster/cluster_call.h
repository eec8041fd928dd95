// Assembles a call to a Synod cluster. The method's row in common/etcd/methods.h determines how it
// is routed and retried.
#ifndef SYNOD_BALANCER_CLUSTER_CLUSTER_CALL_H_
#define SYNOD_BALANCER_CLUSTER_CLUSTER_CALL_H_

#include <memory>

#include "balancer/cluster/client_revisions.h"
#include "balancer/cluster/cluster_worker.h"
#include "balancer/proxy/call.h"
#include "common/grpc/gateway/json_gateway.h"
#include "common/http/header_list.h"

namespace synod::balancer {

// In both functions, `headers` are those of the request. `worker` and the client's `revisions` must
// outlive the call.
std::unique_ptr<Call> MakeClusterCall(Call::Args&& args, const HeaderList& headers,
                                      ClusterWorker& worker, ClientRevisions& revisions);

// Serves a JSON request that passes through to etcd. etcd's gateway needs HTTP/1.1, and only a gRPC
// stream can move to Synod, so the balancer converts the JSON itself.
std::unique_ptr<Exchange> MakeJsonCallToEtcd(JsonGateway& gateway, Call::Args args,
                                             const HeaderList& headers, ClusterWorker& worker,
                                             ClientRevisions& revisions);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_CLUSTER_CALL_H_
