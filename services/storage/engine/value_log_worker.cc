#include "services/storage/engine/value_log_worker.h"

#include <algorithm>
#include <utility>

#include "services/storage/engine/shared_files.h"

namespace synod::storage {
namespace {

// Freeing a whole file at once can block the disk for tens of milliseconds, so files are truncated
// in steps. The pause between two steps is kRemovalPauseScale divided by the number of retired
// files, up to kMaxRemovalPause, so a backlog speeds up the removal.
constexpr absl::Duration kRemovalPauseScale = absl::Milliseconds(400);
constexpr absl::Duration kMaxRemovalPause = absl::Milliseconds(25);
// Applies after an error, and while all retired files are still being read.
constexpr absl::Duration kRemovalRetryInterval = absl::Milliseconds(250);

}  // namespace

ValueLogWorker::ValueLogWorker(ValueLog* log, std::function<absl::Status()> flush,
                               uint64_t max_preload_bytes)
    : log_(*log), flush_(std::move(flush)) {
  writer_.Start([this] {
    log_.WriteBlocks().IgnoreError();
    return absl::InfiniteDuration();
  });
  remover_.Start([this] { return RunRemovalStep(); });
  if (max_preload_bytes == 0) return;
  preloader_.Start([this, max_preload_bytes] {
    log_.Preload(max_preload_bytes, is_stopping_);
    return absl::InfiniteDuration();
  });
}

absl::Duration ValueLogWorker::RunRemovalStep() {
  const bool has_freed_space = log_.RemoveRetiredFile(flush_, ShrinkUnsharedFile).value_or(false);
  const size_t backlog = log_.retired_file_count();
  if (backlog == 0) return absl::InfiniteDuration();
  if (!has_freed_space) return kRemovalRetryInterval;
  return std::min(kRemovalPauseScale / backlog, kMaxRemovalPause);
}

}  // namespace synod::storage
