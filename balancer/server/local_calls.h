// The calls that the balancer serves itself, because no single pool can: server reflection, health
// checks, and calls that have no route.
//
// Not thread-safe. Each call belongs to one worker.
#ifndef SYNOD_BALANCER_SERVER_LOCAL_CALLS_H_
#define SYNOD_BALANCER_SERVER_LOCAL_CALLS_H_

#include <memory>

#include "balancer/proxy/worker.h"
#include "common/etcd/methods.h"
#include "common/grpc/server_call.h"

namespace synod::balancer {

// Serves a method for which SpansPools() is true. Any other call fails with UNIMPLEMENTED, or with
// HTTP status 404 unless `is_grpc` is true.
std::unique_ptr<Exchange> MakeLocalCall(ProxyWorker* worker, const etcd::MethodInfo* method,
                                        bool is_grpc, const GrpcCallArgs& args);

// Returns true if this balancer has sent the call, which means that it is its own backend.
inline bool IsOwnHealthCheck(const ProxyOptions& options, const HeaderList& headers) {
  const absl::string_view id = headers.Get(kBalancerIdKey);
  return !id.empty() && id == options.balancer_id;
}

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_SERVER_LOCAL_CALLS_H_
