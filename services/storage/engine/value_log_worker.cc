#include "services/storage/engine/value_log_worker.h"

#include <pthread.h>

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

ValueLogWorker::ValueLogWorker(ValueLog* log, std::function<absl::Status()> flush)
    : log_(*log), flush_(std::move(flush)) {}

ValueLogWorker::~ValueLogWorker() {
  is_stopping_ = true;
  Signal(has_blocks_);
  Signal(has_retired_files_);
  writer_.join();
  remover_.join();
  if (preloader_.joinable()) preloader_.join();
}

void ValueLogWorker::StartPreload(uint64_t max_bytes) {
  preloader_ = std::thread([this, max_bytes] { log_.Preload(max_bytes, is_stopping_); });
}

void ValueLogWorker::Signal(Trigger& event) {
  absl::MutexLock lock(&mutex_);
  event.is_set = true;
  event.condition.Signal();
}

bool ValueLogWorker::Await(Trigger& event, absl::Duration timeout) {
  absl::MutexLock lock(&mutex_);
  event.condition.Await(&mutex_, timeout, [&] { return event.is_set; });
  event.is_set = false;
  return !is_stopping_;
}

void ValueLogWorker::WriteBlocks() {
  pthread_setname_np(pthread_self(), "value-writer");
  while (Await(has_blocks_, absl::InfiniteDuration())) log_.WriteBlocks().IgnoreError();
}

void ValueLogWorker::RemoveFiles() {
  pthread_setname_np(pthread_self(), "value-remover");
  for (absl::Duration pause = absl::InfiniteDuration(); Await(has_retired_files_, pause);) {
    const bool has_freed_space = log_.RemoveRetiredFile(flush_, ShrinkUnsharedFile).value_or(false);
    const size_t backlog = log_.retired_file_count();
    if (backlog == 0) {
      pause = absl::InfiniteDuration();
    } else {
      pause = has_freed_space ? std::min(kRemovalPauseScale / backlog, kMaxRemovalPause)
                              : kRemovalRetryInterval;
    }
  }
}

}  // namespace synod::storage
