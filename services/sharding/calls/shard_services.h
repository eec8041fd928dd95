// The services of a sharded cluster: Shards for operators, and ShardPeer for other shards.
//
// A ShardPeer call is authenticated only by a shard's secret. Tokens and certificate names grant
// nothing, and the secret grants nothing in other services.
//
// Thread safety: thread-safe.
#ifndef SYNOD_SERVICES_SHARDING_CALLS_SHARD_SERVICES_H_
#define SYNOD_SERVICES_SHARDING_CALLS_SHARD_SERVICES_H_

#include "common/grpc/server_call.h"
#include "common/limits/memory_budget.h"
#include "services/api/call/registry.h"

namespace synod::sharding {

class ShardServices {
 public:
  // `environment` must outlive this object, and this object must outlive the calls.
  explicit ShardServices(api::CallEnvironment* environment);

  void Register(const api::CallRegistry& calls);

 private:
  api::CallEnvironment& environment_;
  cluster::Sharding* const sharding_;  // May be null.
  // Authenticated shards have their own limits, so that clients cannot starve them.
  MemoryBudget request_budget_;
  const GrpcServerLimits limits_;
};

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_CALLS_SHARD_SERVICES_H_
