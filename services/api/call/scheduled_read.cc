#include "services/api/call/scheduled_read.h"

#include <algorithm>
#include <utility>

#include "services/api/core/error_table.h"

namespace synod::api {
namespace {

// Reads have a time limit because each read occupies a pool thread. A read also keeps the database
// files open, even if the node has since installed a snapshot and no longer needs those files. Full
// scans have a dedicated thread and are limited only by the client's deadline.
constexpr absl::Duration kMaxReadDuration = absl::Seconds(60);
constexpr size_t kMaxSmallResponseBytes = 4 << 20;  // Larger reads restart as ReadKind::kLarge.
constexpr size_t kMaxLargeResponseBytes = 128 << 20;

}  // namespace

bool ScheduledRead::Post(std::function<void()> read) {
  CallEnvironment& env = call_.environment();
  if (kind_ == ReadKind::kLarge) return env.large_reads.Post(call_.client(), std::move(read));
  FairPool& pool = kind_ == ReadKind::kFullScan ? env.full_scan_pool : env.range_read_pool;
  return pool.Post(call_.client(), std::move(read));
}

size_t ScheduledRead::max_response_bytes() const {
  return is_small() ? kMaxSmallResponseBytes : kMaxLargeResponseBytes;
}

bool ScheduledRead::IsAbandoned() const {
  absl::Duration read_deadline = deadline_.client_deadline();
  if (kind_ != ReadKind::kFullScan) {
    read_deadline = std::min(read_deadline, deadline_.start_time() + kMaxReadDuration);
  }
  return call_.cancelled() || Now() >= read_deadline;
}

bool ScheduledRead::IsCancelled() const {
  if (IsAbandoned()) return true;
  return is_small() && Now() - start_time_ > call_.environment().options.max_small_read_duration;
}

bool ScheduledRead::ShouldRestartAsLarge(kv::Error error) const {
  const bool exceeded_limit =
      error == kv::Error::kResponseTooLarge || error == kv::Error::kCancelled;
  return is_small() && exceeded_limit && !IsAbandoned();
}

absl::Status ScheduledRead::ErrorToStatus(kv::Error error) const {
  if (error == kv::Error::kResponseTooLarge) return ResponseTooLargeError(kMaxLargeResponseBytes);
  const bool timed_out = error == kv::Error::kCancelled && !call_.cancelled();
  return timed_out ? deadline_.FailureToStatus(group::Failure::kTimeout) : ToStatus(error);
}

}  // namespace synod::api
