// Says what a balancer would do with a gRPC call to its client port, for `synodctl lb route`. The
// decisions come from the functions that route real calls. No limit is charged.
//
// Thread safety: the function is pure.
#ifndef SYNOD_BALANCER_EXPLAIN_CALL_EXPLANATION_H_
#define SYNOD_BALANCER_EXPLAIN_CALL_EXPLANATION_H_

#include <map>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "balancer/policies/route_table.h"
#include "balancer/view/view.h"
#include "synod/balancer/v1/admin.pb.h"

namespace synod::balancer {

struct ExplainedRouting {
  struct Pool {
    std::shared_ptr<const View> view;
    int max_calls_per_backend = 0;
    bool knows_backends = true;  // If false, the view has one ready backend that stands for all.
  };

  bool HasCluster() const;

  RouteTable routes;
  std::map<std::string, Pool> pools = {};  // Has every pool of the routes.
};

// Returns InvalidArgument if the request does not describe a call.
absl::StatusOr<v1::CallExplanation> ExplainCall(const v1::ExplainCallRequest& request,
                                                const ExplainedRouting& routing, MonotonicTime now);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_EXPLAIN_CALL_EXPLANATION_H_
