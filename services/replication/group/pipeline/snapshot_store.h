// Provides snapshots of this node's state to members that are too far behind. A snapshot is created
// on demand, shared between requests, and deleted after an idle timeout. A snapshot that has never
// been read is retained longer, because the request may have timed out while the snapshot was being
// created. The member will then ask again.
//
// Thread safety: all methods are thread-safe. Open() blocks.
#ifndef SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_SNAPSHOT_STORE_H_
#define SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_SNAPSHOT_STORE_H_

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "absl/base/thread_annotations.h"
#include "absl/status/statusor.h"
#include "absl/synchronization/mutex.h"
#include "common/base/clock.h"
#include "common/base/ids.h"
#include "services/replication/group/pipeline/snapshot_source.h"
#include "services/storage/env.h"
#include "services/storage/snapshot/snapshot.h"

namespace synod::group {

class SnapshotStore {
 public:
  // Copies the durable state to a directory and returns the last slot (log position) that the copy
  // has applied.
  using CheckpointFn = std::function<absl::StatusOr<Slot>(const std::string& dir)>;

  struct Options {
    std::string dir;  // Owned by this store. Leftovers from a previous run are deleted.
    ClusterId cluster;
    size_t chunk_bytes = storage::kMaxSnapshotChunkBytes;
    // How long an idle snapshot is retained. This must be long enough for a member to reconnect and
    // resume an interrupted transfer.
    absl::Duration idle_timeout = absl::Seconds(30);
    // How long a snapshot that has never been read is retained. This period is long because, after
    // a failed request, a member tries all other members before it asks this node again. Retaining
    // a snapshot is cheap: it takes extra disk space only for data that changes in the meantime.
    absl::Duration unread_timeout = absl::Minutes(10);
  };

  // `env` and `clock` must outlive the store.
  SnapshotStore(Options options, storage::Env* env, CheckpointFn checkpoint, const Clock* clock);
  ~SnapshotStore();

  // Returns a snapshot at `min_slot` or later. If `id` is nonzero, returns exactly that snapshot,
  // or NotFound if it no longer exists.
  absl::StatusOr<std::shared_ptr<const SnapshotSource>> Open(Slot min_slot, uint64_t id);

  // Cancels the creation of snapshots. Any current or future Open() call that needs a new snapshot
  // returns Cancelled.
  void Stop() { stopping_.store(true); }

  // Deletes the snapshot if it has been idle for too long. Should be called every few seconds.
  void RemoveIdle();

 private:
  class Snapshot;

  // Creates a snapshot in `dir`. Returns FailedPrecondition if the state has not reached
  // `min_slot`.
  absl::StatusOr<std::shared_ptr<const Snapshot>> Create(const std::string& dir, Slot min_slot);

  const Options options_;
  storage::Env* const env_;
  const CheckpointFn checkpoint_;
  const Clock* const clock_;

  std::atomic<bool> stopping_ = false;

  absl::Mutex mutex_;
  uint64_t snapshots_created_ ABSL_GUARDED_BY(mutex_) = 0;
  std::shared_ptr<const Snapshot> latest_snapshot_ ABSL_GUARDED_BY(mutex_);
  MonotonicTime last_use_time_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_SNAPSHOT_STORE_H_
