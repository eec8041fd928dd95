// Finds the clients that a move would break: those whose calls span the boundary of the range, and
// those that cannot follow a redirect. Each member knows only its own clients, so all are asked.
//
// Not thread-safe. Runs on LocalShard::tasks.
#ifndef SYNOD_SERVICES_SHARDING_PROTOCOL_CONFLICTS_H_
#define SYNOD_SERVICES_SHARDING_PROTOCOL_CONFLICTS_H_

#include <string>

#include "services/sharding/protocol/shard_caller.h"

namespace synod::sharding {

// Sends `request` to every member in `status`, which is the status of `source`, and combines their
// responses. Fails with FailedPrecondition if a member is silent although its peers reach it,
// because that member may have clients, and otherwise with Unavailable if none responds.
void CollectConflicts(ShardCaller& caller, const shardpb::Shard& source,
                      const shardpb::Status& status, const shardpb::ObserveRequest& request,
                      MonotonicTime deadline, ShardCallback<shardpb::CheckMoveResponse> done);

// Returns the reason for aborting a move, in ASCII.
std::string DescribeConflict(const shardpb::Conflict& conflict);

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_PROTOCOL_CONFLICTS_H_
