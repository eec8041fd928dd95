// Exponential backoff between the attempts of an operation.
//
// Thread safety: none.
#ifndef SYNOD_COMMON_BASE_BACKOFF_H_
#define SYNOD_COMMON_BASE_BACKOFF_H_

#include <algorithm>

#include "absl/time/time.h"

namespace synod {

class Backoff {
 public:
  // Precondition: 0 < min_delay <= max_delay.
  Backoff(absl::Duration min_delay, absl::Duration max_delay)
      : min_delay_(min_delay), max_delay_(max_delay) {}

  // Returns the time to wait before the next attempt. It is zero until Increase() is called.
  absl::Duration delay() const { return delay_; }

  // Doubles the delay, up to `max_delay`. If the delay was zero, it becomes `min_delay`.
  void Increase() { delay_ = std::clamp(2 * delay_, min_delay_, max_delay_); }
  // Increases the delay after a failed attempt, and returns it.
  absl::Duration Next() {
    Increase();
    return delay_;
  }
  void Reset() { delay_ = absl::ZeroDuration(); }
  // Like Reset(), but the next attempt waits for `min_delay`.
  void Restart() { delay_ = min_delay_; }

 private:
  absl::Duration min_delay_;
  absl::Duration max_delay_;
  absl::Duration delay_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_BACKOFF_H_
