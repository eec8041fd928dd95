// The errors of calls that a shard does not serve, or that need another shard. Their outcomes do
// not indicate a fault of the node, so they affect neither its error rate nor a balancer's choice.
//
// Thread safety: pure functions.
#ifndef SYNOD_SERVICES_API_WIRE_PLACEMENT_ERROR_H_
#define SYNOD_SERVICES_API_WIRE_PLACEMENT_ERROR_H_

#include <optional>

#include "absl/status/status.h"
#include "common/etcd/shard_map.h"
#include "services/store/kv/shard/placement.h"

namespace synod::api {

// Returns the status of a request that was not executed because of `placement`:
//
//   kLocal         OK
//   kFrozen        Unavailable, with a redirect that names no shard
//   kElsewhere     FailedPrecondition, with a redirect
//   kSpansShards   FailedPrecondition
//   kCompacted     etcd's error for a compacted revision
//
// `next_revision` becomes ShardRedirect::revision. GrpcCall sends the redirect as a trailer.
absl::Status PlacementError(const kv::Placement& placement, kv::Revision next_revision = 0);

// Returns the error that redirects a call to the root.
absl::Status RootOnlyError(const shardpb::ShardState& state);

// Returns whether `status` is a redirect, or the error of a request that spans shards.
bool IsPlacementError(const absl::Status& status);
std::optional<etcd::ShardRedirect> RedirectOf(const absl::Status& status);

// Whether a call had committed its change when another shard failed. kNone is for a call that has
// no change to report.
enum class ChangeState : uint8_t { kNone, kNotCommitted, kCommitted };

// Converts an error of cluster::Sharding for a client. The result is Unavailable, unless `cause`
// reports a limit or an invalid revision and nothing was committed. Precondition: !cause.ok().
absl::Status OtherShardError(const absl::Status& cause, ChangeState change = ChangeState::kNone);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_WIRE_PLACEMENT_ERROR_H_
