#include "tests/sim/world/world.h"

#include <algorithm>
#include <bit>

namespace synod::sim {

absl::Duration DrawDuration(Random& random, absl::Duration mean) {
  // Uses only integer arithmetic, because the C library's log() can differ in the last bit between
  // machines. Picks a span of 1, 2, 4, or 8 units with probability 1/2, 1/4, 1/8, and 1/8,
  // respectively. Then picks a uniformly distributed value in the upper half of the span. The
  // resulting mean is 15/8 units, or 5/6 of `mean`.
  const auto unit =
      static_cast<uint64_t>(std::max<int64_t>(absl::ToInt64Nanoseconds(mean), 0)) * 4 / 9;
  const int exponent = std::min(std::countr_zero(random.Next() | 8u), 3);
  const uint64_t span = unit << exponent;
  return absl::Nanoseconds(static_cast<int64_t>(1 + random.Between(span / 2, span)));
}

absl::Duration DrawBetween(Random& random, absl::Duration low, absl::Duration high) {
  return absl::Nanoseconds(
      static_cast<int64_t>(random.Between(static_cast<uint64_t>(absl::ToInt64Nanoseconds(low)),
                                          static_cast<uint64_t>(absl::ToInt64Nanoseconds(high)))));
}

}  // namespace synod::sim
