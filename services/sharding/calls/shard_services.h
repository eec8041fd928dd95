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
#include "services/api/call/admitted_call.h"

namespace synod::api {

class ShardServices {
 public:
  // `environment` must outlive this object, and this object must outlive the calls.
  explicit ShardServices(CallEnvironment* environment);

  void Register(const CallRegistry& calls);

 private:
  CallEnvironment& environment_;
  cluster::Sharding* const sharding_;  // May be null.
  // Authenticated shards have their own limits, so that clients cannot starve them.
  MemoryBudget request_budget_;
  const GrpcServerLimits limits_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_SHARDING_CALLS_SHARD_SERVICES_H_
