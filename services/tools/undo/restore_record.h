// Records which keys of a plan may have been restored, in a file beside the plan. A key that was
// restored and then deleted looks like one that was never restored, and after a compaction, the
// store cannot tell them apart either.
//
// The file has a line that identifies the plan, and then one byte for each change, in the order of
// the plan. The byte is set durably before the change is sent. A missing byte counts as zero.
//
// Thread-safe. The methods block.
#ifndef SYNOD_SERVICES_TOOLS_UNDO_RESTORE_RECORD_H_
#define SYNOD_SERVICES_TOOLS_UNDO_RESTORE_RECORD_H_

#include <cstdint>
#include <memory>
#include <string>
#include <utility>

#include "absl/status/statusor.h"
#include "absl/synchronization/mutex.h"
#include "services/storage/env.h"
#include "services/tools/undo/plan_file.h"

namespace synod::undo {

class RestoreRecord {
 public:
  static std::string PathFor(const std::string& plan_path) { return plan_path + ".applied"; }

  // Creates the file if it is missing or belongs to an earlier plan with the same path.
  static absl::StatusOr<std::unique_ptr<RestoreRecord>> Open(const PlanFile& plan);

  RestoreRecord(std::unique_ptr<storage::File> file, uint64_t header_bytes)
      : file_(std::move(file)), header_bytes_(header_bytes) {}

  // `index` is the position of a change in the plan. Set() is durable after the next Sync().
  absl::StatusOr<bool> IsSet(uint64_t index) const;
  absl::Status Set(uint64_t index, bool may_be_restored);
  absl::Status Sync() { return file_->Sync(); }

 private:
  const std::unique_ptr<storage::File> file_;
  const uint64_t header_bytes_;
  absl::Mutex write_mutex_;
};

}  // namespace synod::undo

#endif  // SYNOD_SERVICES_TOOLS_UNDO_RESTORE_RECORD_H_
