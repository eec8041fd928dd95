// Decides whether a shard may serve a request. Writes are checked when they are applied, and reads
// against the view that serves them. See invariants 1, 4 and 5 in
// docs/internals/sharding-protocol.md.
//
// Thread safety: pure functions.
#ifndef SYNOD_SERVICES_STORE_KV_SHARD_PLACEMENT_H_
#define SYNOD_SERVICES_STORE_KV_SHARD_PLACEMENT_H_

#include <limits>
#include <string>

#include "common/etcd/shard_map.h"
#include "services/store/kv/model/key_range.h"
#include "services/store/kv/model/types.h"
#include "synod/sharding/v1/state.pb.h"

namespace synod::kv {

struct Placement {
  enum class Kind : uint8_t {
    kLocal,
    kFrozen,       // The request must wait for a later map.
    kElsewhere,    // `shard` serves all of the request.
    kSpansShards,  // `shard` serves the range `prefix`, but not all other keys of the request.
    kCompacted,    // The request needs history that its shard does not have.
  };

  Kind kind = Kind::kLocal;
  int64_t map_version = 0;
  std::string shard{};
  std::string prefix{};  // The range that decided the result. Empty for unassigned keys.
  // The highest revision that this shard may report for the keys. Finite if it has frozen them or
  // is their previous owner.
  Revision max_revision = std::numeric_limits<Revision>::max();
  // If the request is local, other shards may have written its keys through this revision.
  Revision final_revision = 0;

  bool is_local() const { return kind == Kind::kLocal; }
};

// A null `state` stands for a cluster that has never been sharded, which counts as a root.
inline bool IsRoot(const shardpb::ShardState* state) {
  return state == nullptr || state->name() == etcd::kRootShard;
}
inline bool IsSharded(const shardpb::ShardState* state) {
  return !IsRoot(state) || (state != nullptr && etcd::HasShards(state->map()));
}
// A stopped shard serves no keys or leases. See shardpb::Stop.
inline bool HasStopped(const shardpb::ShardState* state) {
  return state != nullptr && state->has_stop();
}

// Returns the last revision at which a shard other than the current owner may have served `range`.
// A null `range` stands for the unassigned keys.
Revision FinalRevisionOf(const shardpb::ShardMap& map, const shardpb::Range* range);

// Places a read of `keys` at `revision`, or the events of that revision. A `revision` of 0 or less
// selects writes and current reads. Both the source and the destination of a frozen range return
// kFrozen, except that the source serves the revisions through its frozen revision.
Placement Locate(const shardpb::ShardState& state, KeyRange keys, Revision revision = 0);
// All comparisons and branches count. A transaction without keys is local everywhere. One that only
// reads past revisions goes to the shard that serves the highest of them.
Placement Locate(const shardpb::ShardState& state, const TxnRequest& txn);
// Only the root serves the requests that change leases, users, roles or the compaction revision.
Placement Locate(const shardpb::ShardState& state, const Request& request);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_SHARD_PLACEMENT_H_
