// Keeps a repeated event from flooding the log. Each event may be logged a fixed number of times
// per interval, and further lines are suppressed. When the event is next logged, the line reports
// how many lines were suppressed.
//
// Thread safety: safe for concurrent use.
#ifndef SYNOD_COMMON_LOG_REPEAT_LIMITER_H_
#define SYNOD_COMMON_LOG_REPEAT_LIMITER_H_

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>

#include "absl/base/thread_annotations.h"
#include "absl/container/flat_hash_map.h"
#include "absl/strings/string_view.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"

namespace synod {

class RepeatLimiter {
 public:
  // Allows at most `max_lines` lines per event in each `interval`.
  RepeatLimiter(int max_lines, absl::Duration interval)
      : max_lines_(max_lines), interval_(interval) {}

  // Returns nullopt if this line must be suppressed. Otherwise returns how many lines have been
  // suppressed since this event was last logged. `now` is a monotonic time.
  std::optional<uint64_t> Admit(absl::string_view event, absl::Duration now);

 private:
  struct Window {
    absl::Duration start_time;
    int line_count = 0;
    uint64_t suppressed_count = 0;
  };

  // Bounds the size of windows_. Events are string literals, so this limit is not reached in
  // practice.
  static constexpr size_t kMaxEvents = 1024;

  const int max_lines_;
  const absl::Duration interval_;
  absl::Mutex mutex_;
  absl::flat_hash_map<std::string, Window> windows_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod

#endif  // SYNOD_COMMON_LOG_REPEAT_LIMITER_H_
