// Incrementally garbage-collects data that compaction has made unreachable: keys that were deleted
// and large values that were replaced at or before the compaction revision.
//
// Sweeping does not affect any result, hash, or read at or after the compaction revision. Its
// progress may therefore differ between replicas, and it can start over after a restart.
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
  // nothing is left to erase below `compact_revision`.
  absl::StatusOr<bool> Sweep(const storage::EngineReader& engine, Revision compact_revision,
                             WriteSet& writes);

 private:
  absl::Status SweepKeys(Revision compact_revision, WriteSet& writes);
  // Scans up to `budget` keys of one bucket. Returns false if the pass is complete.
  absl::StatusOr<bool> SweepBucket(Revision compact_revision, WriteSet& writes, int& budget);
  absl::Status SweepValues(const storage::EngineReader& engine, Revision compact_revision,
                           WriteSet& writes);

  // One full scan. A new pass runs after the compaction revision advances.
  struct Pass {
    Revision compact_revision = -1;  // as of the start of the pass
    bool in_progress = false;
    std::string next_key;  // next key to examine
  };
  // Starts a new pass if one is needed. Returns true if a pass is in progress.
  static bool MaybeStartPass(Revision compact_revision, absl::string_view first_key, Pass& pass);

  Pass key_pass_;
  Pass value_pass_;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_MVCC_SWEEPER_H_
