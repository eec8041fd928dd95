// Incrementally erases data that compaction has made unreachable: keys that were deleted and large
// values that were replaced at or below the compaction floor.
//
// Sweeping does not affect any result, hash, or read at or above the floor. Its progress may
// therefore differ between replicas, and it can start over after a restart.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_KV_MVCC_SWEEPER_H_
#define SYNOD_SERVICES_KV_MVCC_SWEEPER_H_

#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "services/kv/mvcc/format.h"
#include "services/kv/mvcc/write_set.h"
#include "services/storage/engine/engine.h"

namespace synod::kv {

class Sweeper {
 public:
  // Adds the next batch of erasures to `writes`, which must be based on `engine`. Returns false if
  // nothing is left to erase below `floor`.
  absl::StatusOr<bool> Sweep(const storage::EngineReader& engine, Revision floor, WriteSet& writes);

 private:
  absl::Status SweepKeys(Revision floor, WriteSet& writes);
  // Scans keys of one bucket, up to `budget`. Returns false if the pass is complete.
  absl::StatusOr<bool> SweepBucket(Revision floor, WriteSet& writes, int& budget);
  absl::Status SweepValues(const storage::EngineReader& engine, Revision floor, WriteSet& writes);

  // One full scan. A new pass runs after the floor advances.
  struct Pass {
    Revision floor = -1;  // compaction floor at the start of the pass
    bool in_progress = false;
    std::string next;  // next key to examine
  };
  // Starts a new pass if one is needed. Returns true if a pass is in progress.
  static bool Begin(Revision floor, absl::string_view first, Pass& pass);

  Pass keys_;
  Pass values_;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_MVCC_SWEEPER_H_
