// A point in time on a monotonic clock, such as a deadline or the start of a request.
//
// MonotonicTime relates to absl::Duration as absl::Time does. The difference of two times is a
// duration, a time plus a duration is a time, and arithmetic saturates at the infinite past and
// future. The origin is arbitrary, so times from different clocks are not comparable. Send or store
// a duration instead.
//
// Thread safety: a value type. Pass it by value.
#ifndef SYNOD_COMMON_BASE_MONOTONIC_TIME_H_
#define SYNOD_COMMON_BASE_MONOTONIC_TIME_H_

#include <ostream>

#include "absl/time/time.h"

namespace synod {

class MonotonicTime {
 public:
  // Constructs the origin. No clock returns an earlier time.
  constexpr MonotonicTime() = default;

  // Return times that are later and earlier than every finite time.
  static constexpr MonotonicTime InfiniteFuture() { return FromOrigin(absl::InfiniteDuration()); }
  static constexpr MonotonicTime InfinitePast() { return FromOrigin(-absl::InfiniteDuration()); }

  // Convert from and to the distance from the origin. Use them only where a time has to be a
  // number, as in a clock implementation, a system call, or an atomic variable.
  static constexpr MonotonicTime FromOrigin(absl::Duration offset) { return MonotonicTime(offset); }
  constexpr absl::Duration SinceOrigin() const { return offset_; }

  MonotonicTime& operator+=(absl::Duration duration) {
    offset_ += duration;
    return *this;
  }
  MonotonicTime& operator-=(absl::Duration duration) {
    offset_ -= duration;
    return *this;
  }
  friend MonotonicTime operator+(MonotonicTime a, absl::Duration b) { return a += b; }
  friend MonotonicTime operator-(MonotonicTime a, absl::Duration b) { return a -= b; }
  friend absl::Duration operator-(MonotonicTime a, MonotonicTime b) {
    return a.offset_ - b.offset_;
  }

  // absl::Duration has no operator<=> in the Abseil version of Debian 12.
  friend constexpr bool operator==(MonotonicTime a, MonotonicTime b) = default;
  friend constexpr bool operator<(MonotonicTime a, MonotonicTime b) {
    return a.offset_ < b.offset_;
  }
  friend constexpr bool operator>(MonotonicTime a, MonotonicTime b) { return b < a; }
  friend constexpr bool operator<=(MonotonicTime a, MonotonicTime b) { return !(b < a); }
  friend constexpr bool operator>=(MonotonicTime a, MonotonicTime b) { return !(a < b); }

  friend std::ostream& operator<<(std::ostream& out, MonotonicTime time) {
    return out << time.offset_;
  }

 private:
  constexpr explicit MonotonicTime(absl::Duration offset) : offset_(offset) {}

  absl::Duration offset_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_MONOTONIC_TIME_H_
