#include "common/log/repeat_limiter.h"

#include <utility>

namespace synod {

std::optional<uint64_t> RepeatLimiter::Admit(absl::string_view event, absl::Duration now) {
  absl::MutexLock lock(&mutex_);
  if (windows_.size() >= kMaxEvents && !windows_.contains(event)) windows_.clear();
  Window& window = windows_.try_emplace(event, Window{now}).first->second;
  if (now - window.start_time >= interval_) {
    window.start_time = now;
    window.line_count = 0;
  }
  if (window.line_count >= max_lines_) {
    ++window.suppressed_count;
    return std::nullopt;
  }
  ++window.line_count;
  return std::exchange(window.suppressed_count, 0);
}

}  // namespace synod
