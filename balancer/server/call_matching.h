// Decides which route a call takes, and whether a pool may receive it. The dispatcher and
// `synodctl lb route` both use these functions.
//
// Thread safety: the functions are pure.
#ifndef SYNOD_BALANCER_SERVER_CALL_MATCHING_H_
#define SYNOD_BALANCER_SERVER_CALL_MATCHING_H_

#include "absl/strings/match.h"
#include "absl/strings/string_view.h"
#include "balancer/policies/route_table.h"
#include "common/etcd/methods.h"
#include "common/http/server/server_options.h"

namespace synod::balancer {

// Returns true for the methods of reflection and health checking. `method` may be null.
inline bool SpansPools(const etcd::MethodInfo* method) {
  using enum etcd::Method;
  return method != nullptr &&
         (method->method == kHealthCheck || method->method == kHealthWatch ||
          method->method == kReflection || method->method == kReflectionV1Alpha);
}

// Finds no rule if the response must describe several pools.
inline RouteMatch MatchCall(const RouteTable& routes, absl::string_view path,
                            const HeaderList& headers, const etcd::MethodInfo* method,
                            bool is_grpc) {
  // A call to the JSON gateway takes the route of its gRPC method.
  RouteMatch match = routes.Find(method != nullptr ? method->path : path, headers);
  if (match.rule != nullptr && match.rule->is_catch_all && is_grpc && routes.pools().size() > 1 &&
      SpansPools(method))
    return {};
  return match;
}

inline bool MayGoToGenericPool(absl::string_view path, const RouteRule& rule, ListenerRole role,
                               bool has_cluster_pool) {
  // Clients of the JSON gateway send "//v3/kv/range" if their endpoint ends with a slash.
  while (absl::StartsWith(path, "//")) path.remove_prefix(1);
  if (absl::StartsWith(path, "/synod.balancer.") || absl::StartsWith(path, "/synod.paxos."))
    return role == ListenerRole::kControl;
  // Calls to the services of a cluster carry its tokens and passwords. If the routes to the cluster
  // omit a service, the catch-all route must not hand these credentials to another pool.
  return !rule.is_catch_all || !has_cluster_pool || !IsClusterApiPath(path);
}

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_SERVER_CALL_MATCHING_H_
