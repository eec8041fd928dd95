#include "services/node/size_history.h"

#include <gtest/gtest.h>

#include <algorithm>

namespace synod::node {
namespace {

TEST(SizeHistoryTest, CoversUpToOneDayWithBoundedSamples) {
  constexpr int64_t kHour = 3600;
  SizeHistory history;
  for (int64_t second = 0; second <= 72 * kHour; ++second) {
    const MonotonicTime now = MonotonicTime() + absl::Seconds(second);
    history.Add(now, static_cast<uint64_t>(second));
    if (second == 0 || second % kHour != 0) continue;
    cluster::v1::GrowthResponse response;
    history.AppendTo(now, response);
    ASSERT_LE(response.samples_size(), int{SizeHistory::kMaxSamples});
    ASSERT_GE(response.samples_size(), int{SizeHistory::kMaxSamples / 2});
    EXPECT_LT(std::abs(response.samples(0).age_ms() / 1000 - std::min(second, 24 * kHour)), 600);
    for (const auto& sample : response.samples())
      EXPECT_EQ(static_cast<int64_t>(sample.bytes()), second - sample.age_ms() / 1000);
  }
}

}  // namespace
}  // namespace synod::node
