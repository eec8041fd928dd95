#include "services/storage/disk_budget.h"

#include <sys/statvfs.h>

#include <algorithm>
#include <bit>
#include <cerrno>
#include <filesystem>

#include "absl/strings/str_cat.h"
#include "common/base/io_error.h"

namespace synod::storage {

absl::StatusOr<VolumeSpace> MeasureVolume(const std::string& path) {
  std::filesystem::path ancestor = path;
  struct statvfs info{};
  while (statvfs(ancestor.empty() ? "." : ancestor.c_str(), &info) != 0) {
    const int error = errno;
    const bool is_absent = error == ENOENT || error == ENOTDIR;
    if (!is_absent || !ancestor.has_relative_path()) {
      return IoError(error, absl::StrCat(path, ": cannot get the free space"));
    }
    ancestor = ancestor.parent_path();
  }
  return VolumeSpace{.total_bytes = static_cast<uint64_t>(info.f_blocks) * info.f_frsize,
                     .free_bytes = static_cast<uint64_t>(info.f_bavail) * info.f_frsize};
}

DiskBudget DiskBudgetFor(uint64_t volume_bytes) {
  constexpr uint64_t kMiB = 1 << 20;
  const uint64_t segment_bytes =
      std::clamp(std::bit_floor(volume_bytes / 64), 16 * kMiB, kLargeSegmentBytes);
  const uint64_t reserve_bytes = std::min(volume_bytes / 4, 512 * kMiB);
  // Choose the interval so that a disk that writes 500 MiB/s uses a quarter of the reserve between
  // two checks.
  const absl::Duration check_interval = absl::Seconds(1) * (reserve_bytes / 4 / kMiB) / 500;
  return {.volume_bytes = volume_bytes,
          .segment_bytes = segment_bytes,
          .max_log_bytes = std::clamp(volume_bytes / 8, 4 * segment_bytes, 1024 * kMiB),
          .flush_threshold_bytes = 2 * segment_bytes,
          .write_buffer_bytes = segment_bytes / 4,
          .reserve_bytes = reserve_bytes,
          .check_interval = std::max(check_interval, absl::Milliseconds(50))};
}

}  // namespace synod::storage
