// Garbage-collects the value log after a compaction. See "Value log" in docs/storage.md.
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
#ifndef SYNOD_SERVICES_KV_MVCC_VALUE_COLLECTOR_H_
#define SYNOD_SERVICES_KV_MVCC_VALUE_COLLECTOR_H_

#include <algorithm>
#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "services/kv/mvcc/versions.h"
#include "services/kv/mvcc/write_set.h"
#include "services/storage/engine/engine.h"

namespace synod::kv {

class ValueCollector {
 public:
  enum class Mode {
    kSparseFiles,  // Evacuates files that are at least half garbage, unless their values are
                   // recent.
    kDefragment,   // Evacuates all files that contain more than a trace of garbage.
  };

  // `file_bytes` is the size at which files are sealed. `engine` must outlive the collector.
  ValueCollector(storage::Engine& engine, uint64_t file_bytes)
      : engine_(engine), file_bytes_(file_bytes) {}

  // Starts a pass. Precondition: !in_progress().
  void Start(Mode mode);
  bool in_progress() const { return scan_.has_value(); }

  // Does a bounded amount of work. `writes` must not contain values or history yet, and must be
  // committed before the next call. Precondition: in_progress().
  absl::Status Step(RevisionBounds bounds, WriteSet& writes);

  // Returns the size of the garbage that the last complete pass left in place.
  uint64_t garbage_bytes() const { return garbage_bytes_; }

 private:
  struct FileUsage {
    uint64_t size = 0;
    // The bytes that an evacuation would copy. A value counts once for each reference.
    uint64_t referenced_bytes = 0;
    uint64_t recent_bytes = 0;  // values that were written after the compaction revision
    bool was_sealed = false;    // whether the file was sealed when the pass started
    bool is_evacuating = false;

    uint64_t garbage_bytes() const { return size - std::min(size, referenced_bytes); }
  };
  struct Scan {
    bool is_evacuation = false;
    int64_t max_copied_bytes = 0;             // what an evacuation may still copy
    int64_t step_budget = 0;                  // work that remains in the current step, in bytes
    std::optional<Revision> last_revision{};  // of the history; unset while scanning kCurrent
    Position next_position{};
    std::string next_key{};
  };

  // These methods continue the scan and return true if they reached the end of their column.
  absl::StatusOr<bool> ScanNewest(WriteSet& writes);
  absl::StatusOr<bool> ScanHistory(Revision compact_revision, WriteSet& writes);

  // Counts the reference in `version` or moves its value. Returns true if `version` has changed.
  absl::StatusOr<bool> Visit(Version& version, bool is_recent, WriteSet& writes);

  // Deletes the files that are no longer referenced, and starts the next scan if one is needed.
  void FinishScan(WriteSet& writes);
  // Selects the next files to evacuate. Returns nullopt if the pass is complete.
  std::optional<Scan> PlanEvacuation();
  bool IsSparse(const FileUsage& file) const;
  bool IsWorthScanning(uint64_t garbage_bytes) const;

  storage::Engine& engine_;
  const uint64_t file_bytes_;
  Mode mode_ = Mode::kSparseFiles;
  std::map<uint64_t, FileUsage> files_;  // the files that existed when the pass started
  std::optional<Scan> scan_;
  uint64_t reclaimed_bytes_ = 0;  // by the current pass
  uint64_t garbage_bytes_ = 0;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_MVCC_VALUE_COLLECTOR_H_
