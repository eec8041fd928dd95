// The request stages (proxy/request_stages.h) that only a call to a Synod cluster passes.
//
// Not thread-safe. Each request belongs to one worker.
#ifndef SYNOD_BALANCER_CLUSTER_REQUESTS_REQUEST_STAGES_H_
#define SYNOD_BALANCER_CLUSTER_REQUESTS_REQUEST_STAGES_H_

#include <optional>

#include "balancer/proxy/request_stages.h"

namespace synod::balancer {

// Marks a gRPC call that a JSON gateway makes. etcd ignores the certificate of such a call.
inline constexpr char kGatewayHeader[] = "grpcgateway-accept";

// Rejects the methods that only balancers and shards may call.
std::optional<CallFailure> RejectInternalMethods(Request& request);
// Tells the node who is calling, and removes what the client may have forged.
std::optional<CallFailure> DescribeClient(Request& request);
// Sets the retry rules. Must follow the stages that change the timeout.
std::optional<CallFailure> ChooseClusterRules(Request& request);

// The work of DescribeClient(), for a call that the balancer makes on behalf of `client`. `method`
// is null if the method is unknown.
void PrepareClusterRequest(const PoolContext& pool, ClientState& client,
                           const etcd::MethodInfo* method, bool is_grpc, HeaderList& headers);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_REQUESTS_REQUEST_STAGES_H_
