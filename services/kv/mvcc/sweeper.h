// Incrementally garbage-collects ("sweeps") data that compaction has made unreachable. A key is
// unreachable if it was deleted at or before the compaction revision. So is a large value (one that
// is stored in a separate record) that was overwritten at or before that revision.
//
// Sweeping does not change command results, hashes, or reads at or after the compaction revision.
// Replicas may therefore sweep at different times, and it is safe to start from the beginning after
// a restart.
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
  // Erases the next batch of garbage by adding deletions to `writes`. `writes` must be backed by
  // `engine`. Returns false if no garbage is left for this `compact_revision`.
  absl::StatusOr<bool> Sweep(const storage::EngineReader& engine, Revision compact_revision,
                             WriteSet& writes);

 private:
  absl::Status SweepKeys(Revision compact_revision, WriteSet& writes);
  // Scans up to `remaining_records` keys of one bucket (see buckets.h). Returns false if the pass
  // is complete.
  absl::StatusOr<bool> SweepBucket(Revision compact_revision, WriteSet& writes,
                                   int& remaining_records);
  absl::Status SweepValues(const storage::EngineReader& engine, Revision compact_revision,
                           WriteSet& writes);

  // The progress of one full scan for garbage. A new pass starts after the compaction revision
  // advances.
  struct Pass {
    Revision compact_revision = -1;  // the compaction revision when the pass started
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
