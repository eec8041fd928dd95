// A request stage runs once per call, before the first attempt. It may change the request, and it
// returns the error with which the call fails, or nullopt to continue. failover/stage.h has the
// stages that run before each attempt.
//
// Not thread-safe. Each request belongs to one worker.
#ifndef SYNOD_BALANCER_PROXY_REQUEST_STAGES_H_
#define SYNOD_BALANCER_PROXY_REQUEST_STAGES_H_

#include <optional>

#include "balancer/failover/call_failure.h"
#include "balancer/policies/retry.h"
#include "balancer/policies/route_table.h"
#include "balancer/proxy/client_state.h"
#include "balancer/proxy/worker.h"
#include "common/etcd/methods.h"
#include "common/http/header_list.h"

namespace synod::balancer {

struct Request {
  PoolContext& pool;
  ClientState& client;
  const Caller& caller;
  const RouteRule& rule;                 // The most specific route.
  const RouteLimits& limits;             // Those of all matching routes.
  const etcd::MethodInfo* const method;  // Null in a generic pool, and if the method is unknown.
  const bool is_grpc;

  // The stages may change these fields.
  HeaderList& headers;
  MethodId method_id;
  RetryRules retry_rules = {};
};

using RequestStage = std::optional<CallFailure> (*)(Request& request);

// Rejects the requests that no pool can serve.
std::optional<CallFailure> CheckProtocol(Request& request);
// Rejects a caller that the key `allow` of a route excludes.
std::optional<CallFailure> CheckAccess(Request& request);
// Applies the rate limits of all matching routes.
std::optional<CallFailure> LimitRate(Request& request);
// Shortens the client's timeout to that of the route.
std::optional<CallFailure> ApplyRouteTimeout(Request& request);

// The remaining stages are for generic pools.

std::optional<CallFailure> RequireGrpc(Request& request);
// In an exclusive pool, rejects a call that has no hash key, and thus no owner.
std::optional<CallFailure> RequireHashKey(Request& request);
// Tells the backend who is calling, and removes what the client may have forged.
std::optional<CallFailure> DescribeCaller(Request& request);
// Rejects a call that has returned to this balancer, or has passed too many proxies.
std::optional<CallFailure> DetectLoop(Request& request);
// Sets the retry rules and the method's ID. Must follow the stages that change the timeout.
std::optional<CallFailure> ChooseGenericRules(Request& request);

// The work of CheckAccess(), for a call that is already open, or that has no stages.
std::optional<CallFailure> FindDenial(const ProxyWorker& worker, ClientState& client,
                                      const HeaderList& headers);
// The work of RequireHashKey(), for a call that is only being explained.
std::optional<CallFailure> FindMissingHashKey(const View& view, const HeaderList& headers);
// The work of DescribeCaller(), for a call that the balancer makes on behalf of `client`.
void PrepareGenericRequest(const PoolContext& pool, ClientState& client, HeaderList& headers);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_REQUEST_STAGES_H_
