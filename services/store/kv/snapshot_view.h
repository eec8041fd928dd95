// A ReadView backed by an engine snapshot.
#ifndef SYNOD_SERVICES_STORE_KV_SNAPSHOT_VIEW_H_
#define SYNOD_SERVICES_STORE_KV_SNAPSHOT_VIEW_H_

#include <atomic>
#include <memory>

#include "services/storage/engine/engine.h"
#include "services/store/kv/auth/auth_store.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/mvcc/buckets.h"
#include "services/store/kv/mvcc/history_cache.h"
#include "services/store/kv/mvcc/version_cache.h"
#include "services/store/kv/read_view.h"
#include "services/store/kv/shard/shard_record.h"

namespace synod::kv {

// The in-memory part of the replicated state, as it was after a particular write batch.
struct MemoryState {
  uint64_t batch = 0;  // The number of that batch (State::batch_number).
  Slot applied;
  RevisionBounds bounds;
  std::shared_ptr<const Buckets> buckets;  // See mvcc/buckets.h.
  std::shared_ptr<const AuthStore> auth;
  std::shared_ptr<const Alarms> alarms;
  std::shared_ptr<const ShardRecord> shard;   // null if the cluster has never been sharded
  std::shared_ptr<const VersionCache> cache;  // may also contain entries of later batches
  ClusterVersion cluster_version = kInitialClusterVersion;
  std::shared_ptr<HistoryCache> history_cache;  // shared with other batches
  // The compaction revision. No later history is dropped while a reference exists.
  std::shared_ptr<const Revision> history_pin;
  DamageHandler* damage_handler = nullptr;
  std::weak_ptr<const ReadView> before_compaction{};  // see ReadView::BeforeCompaction()
};

// Takes an engine snapshot and returns a view of it. `newest` is the in-memory state after the last
// completed batch. `next` is the state after the batch that is being written. The view uses
// whichever matches the snapshot. If the snapshot cannot be read, all reads through the view return
// kUnreadable. `dropped_revision` is the highest revision whose history may have been dropped (see
// mvcc/versions.h).
std::shared_ptr<const ReadView> OpenView(
    storage::Engine& engine, const MemoryState& newest, const MemoryState& next,
    std::shared_ptr<const std::atomic<Revision>> dropped_revision);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_SNAPSHOT_VIEW_H_
