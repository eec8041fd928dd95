// Short notation for fixed points in time, counted from the origin of the monotonic clock.
#ifndef SYNOD_TESTS_SUPPORT_TIME_POINTS_H_
#define SYNOD_TESTS_SUPPORT_TIME_POINTS_H_

#include "absl/time/time.h"
#include "common/base/monotonic_time.h"

namespace synod {

template <class Number>
constexpr MonotonicTime AtSecond(Number second) {
  return MonotonicTime::FromOrigin(absl::Seconds(second));
}

template <class Number>
constexpr MonotonicTime AtMillisecond(Number millisecond) {
  return MonotonicTime::FromOrigin(absl::Milliseconds(millisecond));
}

}  // namespace synod

#endif  // SYNOD_TESTS_SUPPORT_TIME_POINTS_H_
