// Garbage-collects the value log after a compaction. See "Value log" in docs/internals/storage.md.
//
// A *scan* visits every reference to the value log: first those in kCurrent, and then those in the
// history above the compaction revision. The first scan of a pass adds up the referenced bytes of
// each file. Files without references are deleted. Sparse files are *evacuated*: another scan
// copies their referenced values to the tail and updates the references, and then they are deleted.
//
// A scan runs in short steps between writes, and still misses no reference to a sealed file. A
// write can only copy such a reference from a key's record in kCurrent, either to the same record
// or to a new history record. The scan includes all history that was written while it was in
// kCurrent.
//
// The collector stores nothing, so writes do no bookkeeping for it, and a restart repeats the pass.
//
// Not thread-safe. See versions.h for the errors that Step() can return.
#ifndef SYNOD_SERVICES_STORE_KV_MVCC_VALUE_COLLECTOR_H_
#define SYNOD_SERVICES_STORE_KV_MVCC_VALUE_COLLECTOR_H_

#include <algorithm>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "absl/container/btree_map.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "services/storage/engine/engine.h"
#include "services/store/kv/mvcc/versions.h"
#include "services/store/kv/mvcc/write_set.h"

namespace synod::kv {

class ValueCollector {
 public:
  enum class Mode {
    kSparseFiles,  // Evacuates files that are half garbage, or less if the quota is near.
    kDefragment,   // Evacuates all files that may contain garbage.
  };

  // See StateMachine::Options.
  struct Options {
    uint64_t file_bytes;
    std::function<uint64_t()> spare_disk_bytes;
    uint64_t quota_bytes;
  };

  // `engine` must outlive the collector.
  ValueCollector(storage::Engine& engine, Options options)
      : engine_(engine), options_(std::move(options)) {}

  // Starts a pass, and abandons any current pass.
  void Start(Mode mode);
  // Continues the last pass if the disk has more room now or the quota has come closer.
  void Resume();
  // Ends the current pass after the evacuation that is in progress, if any.
  void FinishEarly() { should_finish_ = scan_ && scan_->is_evacuation; }

  bool in_progress() const { return scan_.has_value(); }
  Mode mode() const { return mode_; }

  // Does a bounded amount of work. `writes` must not contain values or history yet, and must be
  // committed before the next call. Precondition: in_progress().
  absl::Status Step(RevisionBounds bounds, WriteSet& writes);

  // Returns the size of the garbage that was left after the last scan.
  uint64_t garbage_bytes() const { return garbage_bytes_; }

 private:
  struct FileUsage {
    uint64_t size = 0;
    // The bytes that an evacuation would copy. A small value counts once for each reference.
    uint64_t referenced_bytes = 0;
    uint64_t recent_bytes = 0;   // values written or replaced after the compaction revision
    uint64_t written_bytes = 0;  // values written after the compaction revision, counted once
    bool is_fully_live = false;  // whether the first scan has ruled out any garbage
    bool was_sealed = false;     // whether the file was sealed when the pass started
    bool is_evacuating = false;
    bool is_unreadable = false;  // whether reading a referenced value has failed

    uint64_t garbage_bytes() const { return size - std::min(size, referenced_bytes); }
  };
  // The place of a reference. Each value normally has exactly one kCurrent or kReplaced reference.
  enum class Reference {
    kCurrent,   // the newest version of a key
    kWritten,   // the history record of the put that stored the value
    kKept,      // the history record of a put with `ignore_value`
    kReplaced,  // the history record of the change that replaced the value
  };
  struct Scan {
    bool is_evacuation = false;
    int64_t remaining_copy_bytes = 0;         // limit on further copies by an evacuation
    int64_t step_budget = 0;                  // work that remains in the current step, in bytes
    std::optional<Revision> last_revision{};  // end of the scan; unset while it is in kCurrent
    Position next_position{};
    std::string next_key{};
    // The new addresses of values that may have more references, by their old file and offset.
    absl::btree_map<std::pair<uint64_t, uint32_t>, storage::ValueExtent> moved_values{};
  };

  // These methods continue the scan and return true if they reached the end of their column.
  absl::StatusOr<bool> ScanNewest(WriteSet& writes);
  absl::StatusOr<bool> ScanHistory(WriteSet& writes);

  // Counts the reference in `version` or moves its value. Returns true if `version` has changed.
  absl::StatusOr<bool> Visit(absl::string_view key, Version& version, Reference reference,
                             WriteSet& writes);
  // Likewise for the versions in a history record of `key`.
  absl::StatusOr<bool> VisitHistory(Position position, absl::string_view key, HistoryRecord& record,
                                    WriteSet& writes);

  // Deletes the files that are no longer referenced, and starts the next scan if one is needed.
  void FinishScan(WriteSet& writes);
  // Selects the next files to evacuate. Returns nullopt if the pass is complete.
  std::optional<Scan> PlanEvacuation();
  // Returns the fraction of garbage that currently makes a file sparse.
  double SparseFraction() const;
  bool ShouldEvacuate(const FileUsage& file, double sparse_fraction) const;
  bool IsWorthScanning(uint64_t garbage_bytes) const;

  storage::Engine& engine_;
  const Options options_;
  Mode mode_ = Mode::kSparseFiles;
  Revision compact_revision_ = -1;       // as of the current step
  std::map<uint64_t, FileUsage> files_;  // the files that existed when the pass started
  std::optional<Scan> scan_;
  bool should_finish_ = false;
  bool is_waiting_for_space_ = false;
  uint64_t reclaimed_bytes_ = 0;  // garbage that the current pass has deleted
  uint64_t garbage_bytes_ = 0;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_MVCC_VALUE_COLLECTOR_H_
