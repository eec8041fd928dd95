// The reads behind Store.Changes (protos/synod/store/v1/store.proto).
//
// Each change is in the history of exactly one shard, because imports and purges write no history.
// The changes of the store are therefore the union of the shards' histories, regardless of who owns
// a key now. They are ordered by revision, sub-revision and key, so one cursor is valid in all
// shards and on all replicas.
//
// Members keep no state for a reader of the feed. Instead, they briefly keep the last view before
// each compaction (ReadView::BeforeCompaction()), so that a compaction at the newest revision does
// not overtake a reader that has caught up.
//
// Thread safety: all functions are stateless.
#ifndef SYNOD_SERVICES_STORE_KV_CHANGE_FEED_H_
#define SYNOD_SERVICES_STORE_KV_CHANGE_FEED_H_

#include <cstddef>
#include <vector>

#include "common/etcd/shard_map.h"
#include "services/store/kv/read_view.h"
#include "synod/sharding/v1/shard.pb.h"

namespace synod::kv {

// Returns false if no page can have ended at `cursor`. The other functions require valid cursors.
bool IsValidCursor(const store::v1::ChangeCursor& cursor);

// Returns this shard's next changes, with a bounded amount of work. The page may be empty, but
// always advances the cursor. Also reads compacted history while that is intact, and otherwise
// returns kCompacted. Returns kFutureRevision unless `request.last_revision` is after the cursor's
// revision and `view` has reached it.
ReadResult<shardpb::ChangePage> ReadChangePage(const ReadView& view,
                                               const shardpb::ChangePageRequest& request,
                                               ReadLimits limits);

// Sets `changes`, their attributes, `to`, `marks` and `shared_revisions` of `response` from the
// pages that all shards have returned for one request. The result ends with the page that ends
// first, or after about `max_bytes`. Preconditions: `response` has its `time_ms`, `pages` is not
// empty, and each change has all of its attributes.
void MergeChangePages(std::vector<shardpb::ChangePage> pages, size_t max_bytes,
                      store::v1::ChangesResponse& response);

// Returns the first revision in (after, through] in which this shard changed a key with `prefix`,
// or 0. Reads no values. Precondition: `view` has the history after `after`.
ReadResult<Revision> FindFirstChange(const ReadView& view, absl::string_view prefix, Revision after,
                                     Revision through, ReadLimits limits);

// Returns a map that has only the root and the shards that may change keys with `prefix` after the
// revision `after`. The other shards may be down without stopping a reader.
shardpb::ShardMap ShardsWithChanges(const ReadView& root, const std::string& prefix,
                                    Revision after);

// Returns true if `map` has every shard of `other`.
bool HasShardsOf(const shardpb::ShardMap& map, const shardpb::ShardMap& other);

// Returns true if a shard that has left the map of `root` may have held changes after `revision`,
// or if keys have been discarded since. The remaining shards' histories are then incomplete.
bool MayLackShardHistory(const ReadView& root, Revision revision);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_CHANGE_FEED_H_
