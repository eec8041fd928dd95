// Keeps a put from attaching a key to a lease that has ended (invariant 8 in
// docs/internals/sharding-protocol.md).
//
// Outside the root, a member asks the root for the grant of a lease, and then proposes the put. If
// the lease ends in between, the deletion of its keys can precede the put in the log. The shard
// therefore logs a fence before it deletes the keys of a grant. A put whose proposer asked the root
// before it had applied that fence is rejected, and the proposer asks again. A new shard map is a
// fence for all grants, because the root tells only the owners in its current map.
//
// Grants share a fixed number of fences, which bounds their size. A collision only repeats a check.
//
// Thread safety: stateless. See mvcc/versions.h for status codes.
#ifndef SYNOD_SERVICES_STORE_KV_SHARD_GRANT_FENCES_H_
#define SYNOD_SERVICES_STORE_KV_SHARD_GRANT_FENCES_H_

#include <cstdint>

#include "absl/status/statusor.h"
#include "common/etcd/shard_map.h"
#include "services/store/kv/mvcc/write_set.h"
#include "synod/sharding/v1/state.pb.h"

namespace synod::kv {

// Records that the command in `slot` has announced the end of the grant.
void FenceGrant(WriteSet& writes, int64_t grant_id, Slot slot);

// Returns true if the map or a fence of `versions.lease_grants()` is newer than `check_slot`, which
// is CommandHeader::lease_check_slot.
absl::StatusOr<bool> IsLeaseCheckStale(const Versions& versions, const shardpb::ShardState& state,
                                       Slot check_slot);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_SHARD_GRANT_FENCES_H_
