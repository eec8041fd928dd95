// Keeps a repeated event from flooding the log. Each event may be logged a fixed number of times
// per interval. After that, a line is admitted only if its reason has not been logged in the
// interval. When the event is next logged, the line reports how many lines were suppressed.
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
#include "absl/container/flat_hash_set.h"
#include "absl/strings/string_view.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/monotonic_time.h"

namespace synod {

class RepeatLimiter {
 public:
  // Limit on the distinct reasons per event and interval, in addition to `max_lines`. It bounds the
  // log rate if a client can influence the text of a reason.
  static constexpr int kMaxExtraReasons = 100;

  // Allows `max_lines` lines per event in each `interval`, whatever their reasons are.
  RepeatLimiter(int max_lines, absl::Duration interval)
      : max_lines_(max_lines), interval_(interval) {}

  // Returns nullopt if this line must be suppressed. Otherwise returns how many lines have been
  // suppressed since this event was last logged.
  std::optional<uint64_t> Admit(absl::string_view event, MonotonicTime now,
                                absl::string_view reason = {});

 private:
  struct Window {
    MonotonicTime start_time;
    int line_count = 0;
    uint64_t suppressed_count = 0;
    absl::flat_hash_set<size_t> reason_hashes = {};  // One entry for each reason that was logged.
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
