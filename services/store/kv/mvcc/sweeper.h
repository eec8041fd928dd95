// Incrementally garbage-collects ("sweeps") data that compaction has made unreachable. A key is
// unreachable if it was deleted at or before the compaction revision. So is a value that was
// overwritten at or before that revision. See value_collector.h for values in the value log.
//
// Sweeping does not change command results, hashes, or reads at or after the compaction revision.
// Replicas may therefore sweep at different times, and it is safe to start from the beginning after
// a restart.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_STORE_KV_MVCC_SWEEPER_H_
#define SYNOD_SERVICES_STORE_KV_MVCC_SWEEPER_H_

#include <optional>
#include <string>
#include <utility>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "services/storage/engine/engine.h"
#include "services/store/kv/mvcc/format.h"
#include "services/store/kv/mvcc/value_collector.h"
#include "services/store/kv/mvcc/write_set.h"

namespace synod::kv {

class Sweeper {
 public:
  // See ValueCollector for the parameters.
  Sweeper(storage::Engine& engine, ValueCollector::Options options)
      : value_collector_(engine, std::move(options)) {}

  // Erases the next batch of garbage by adding changes to `writes`, which must be empty and must be
  // committed before the next call. Returns false if no work is left for this compaction revision.
  absl::StatusOr<bool> Sweep(RevisionBounds bounds, WriteSet& writes);

  // Schedules a pass over the value log, for values that became garbage without a compaction.
  void RequestCollection() { is_collection_requested_ = true; }

  // See the corresponding methods of StateMachine.
  void RequestDefragmentation(Revision compact_revision) {
    defragment_revision_ = compact_revision;
  }
  void CancelDefragmentation();
  bool is_defragmenting() const;
  uint64_t garbage_bytes() const { return value_collector_.garbage_bytes(); }

 private:
  absl::Status SweepKeys(Revision compact_revision, WriteSet& writes);
  // Scans up to `remaining_records` keys of one bucket (see buckets.h). Returns false if the pass
  // is complete.
  absl::StatusOr<bool> SweepBucket(Revision compact_revision, WriteSet& writes,
                                   int& remaining_records);

  // The progress of one full scan for garbage. A new pass starts after the compaction revision
  // advances.
  struct Pass {
    Revision compact_revision = -1;  // the compaction revision when the pass started
    bool in_progress = false;
    std::string next_key;  // next key to examine
  };

  Pass key_pass_;
  ValueCollector value_collector_;
  Revision collected_revision_ = -1;  // the compaction that started the collector's latest pass
  bool is_collection_requested_ = false;
  std::optional<Revision> defragment_revision_;  // the compaction that a pending request must cover
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_MVCC_SWEEPER_H_
