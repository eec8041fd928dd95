#include "common/log/repeat_limiter.h"

#include <utility>

#include "absl/hash/hash.h"

namespace synod {

std::optional<uint64_t> RepeatLimiter::Admit(absl::string_view event, MonotonicTime now,
                                             absl::string_view reason) {
  absl::MutexLock lock(&mutex_);
  if (windows_.size() >= kMaxEvents && !windows_.contains(event)) windows_.clear();
  Window& window = windows_.try_emplace(event, Window{now}).first->second;
  if (now - window.start_time >= interval_) {
    window.start_time = now;
    window.line_count = 0;
    window.reason_hashes.clear();
  }
  const size_t reason_hash = absl::HashOf(reason);
  const int max_extra_lines = window.reason_hashes.contains(reason_hash) ? 0 : kMaxExtraReasons;
  if (window.line_count - max_lines_ >= max_extra_lines) {
    ++window.suppressed_count;
    return std::nullopt;
  }
  ++window.line_count;
  window.reason_hashes.insert(reason_hash);
  return std::exchange(window.suppressed_count, 0);
}

}  // namespace synod
