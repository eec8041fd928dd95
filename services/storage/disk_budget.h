// Derives every size that limits a member's use of its disk from the size of the volume, so that
// the defaults work on volumes from 512 MiB up. Volumes of 8 GiB or more all get the same budget.
//
// The members of a cluster may have different volumes, so none of these sizes may affect the result
// of a command. The budget may also change between two starts, for example if a volume has grown.
//
// Thread safety: the functions keep no shared state.
#ifndef SYNOD_SERVICES_STORAGE_DISK_BUDGET_H_
#define SYNOD_SERVICES_STORAGE_DISK_BUDGET_H_

#include <cstdint>
#include <string>

#include "absl/status/statusor.h"
#include "absl/time/time.h"

namespace synod::storage {

struct VolumeSpace {
  uint64_t total_bytes = 0;
  uint64_t free_bytes = 0;  // Available to unprivileged users.
};

// Measures the file system that contains `path`, or that would contain it if it were created. Error
// messages include the path.
absl::StatusOr<VolumeSpace> MeasureVolume(const std::string& path);

// The size of a log segment on a large volume. A value that does not fit into the segments of a
// small volume gets a segment of this size, so all members can store the same values.
inline constexpr uint64_t kLargeSegmentBytes = 64 << 20;

struct DiskBudget {
  uint64_t volume_bytes = 0;
  uint64_t segment_bytes = 0;  // Size of a new log segment.
  // A log that exceeds this size is truncated to half of it, even if an unavailable member still
  // needs the truncated slots. That member then catches up from a snapshot.
  uint64_t max_log_bytes = 0;
  // Size of the applied commands that triggers a flush of the storage engine. The log cannot be
  // truncated beyond the last flush.
  uint64_t flush_threshold_bytes = 0;
  // Size of a memtable of the storage engine. It also determines how much temporary space a
  // compaction needs.
  uint64_t write_buffer_bytes = 0;
  // With less free space, the member drops out or raises NOSPACE. The reserve has room for two log
  // segments, one flush with its compactions, and the data written between two checks.
  uint64_t reserve_bytes = 0;
  absl::Duration check_interval;  // Interval between two checks of the free space.

  // Returns the space that a backup must leave free, so that it does not trigger the alarm.
  uint64_t backup_reserve_bytes() const { return reserve_bytes + reserve_bytes / 4; }
};

DiskBudget DiskBudgetFor(uint64_t volume_bytes);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_DISK_BUDGET_H_
