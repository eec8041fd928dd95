#include "balancer/control/core/ejection.h"

#include "absl/strings/str_cat.h"
#include "gtest/gtest.h"

namespace synod::balancer {
namespace {

class EjectionTest : public ::testing::Test {
 protected:
  EjectionTest() {
    for (int i = 0; i < 3; ++i)
      candidates_.push_back({Address(i), std::make_shared<BackendStats>()});
  }

  static std::string Address(int i) { return absl::StrCat("10.0.0.", i, ":1"); }
  void AddFailures(int i, uint32_t count) { candidates_[i].stats->consecutive_failures += count; }
  // Runs a sweep and returns the indexes of the ejected backends as a string of digits.
  std::string Sweep(absl::Duration now, size_t min_active_backends = 2) {
    ejection_.Sweep(candidates_, min_active_backends, now);
    std::string ejected;
    for (int i = 0; i < 3; ++i) {
      if (ejection_.IsEjected(Address(i))) absl::StrAppend(&ejected, i);
    }
    return ejected;
  }

  std::vector<OutlierDetector::Candidate> candidates_;
  OutlierDetector ejection_;
};

TEST_F(EjectionTest, EjectsAfterFiveConsecutiveFailures) {
  AddFailures(1, 4);
  EXPECT_EQ(Sweep(absl::Seconds(1)), "");
  AddFailures(1, 1);
  EXPECT_EQ(Sweep(absl::Seconds(2)), "1");
}

TEST_F(EjectionTest, EjectsWorstFirstAndKeepsMinActiveBackends) {
  AddFailures(0, 5);
  AddFailures(1, 9);
  AddFailures(2, 7);
  EXPECT_EQ(Sweep(absl::Seconds(1)), "1");
  EXPECT_EQ(Sweep(absl::Seconds(2), 3),
            "1");  // Raising the minimum does not undo an ejection; the router handles that.
  EXPECT_EQ(Sweep(absl::Seconds(3), 1), "12");
}

TEST_F(EjectionTest, RestoresBackendAfterEjectionTimeAndResetsFailures) {
  AddFailures(0, 5);
  EXPECT_EQ(Sweep(absl::Seconds(10)), "0");
  EXPECT_EQ(Sweep(absl::Seconds(14.9)), "0");
  EXPECT_EQ(Sweep(absl::Seconds(15)), "");
  EXPECT_EQ(Sweep(absl::Seconds(15.1)), "");
}

TEST_F(EjectionTest, DurationGrowsPerEjectionAndDecaysWhileHealthy) {
  AddFailures(0, 5);
  EXPECT_EQ(Sweep(absl::Seconds(0)), "0");
  EXPECT_EQ(Sweep(absl::Seconds(5)), "");
  AddFailures(0, 5);
  EXPECT_EQ(Sweep(absl::Seconds(6)), "0");
  EXPECT_EQ(Sweep(absl::Seconds(15.9)), "0");  // The second ejection lasts twice as long.
  EXPECT_EQ(Sweep(absl::Seconds(16)), "");
  EXPECT_EQ(Sweep(absl::Seconds(26)), "");  // Ten healthy seconds reduce the multiplier by one.
  EXPECT_EQ(Sweep(absl::Seconds(36)), "");  // The multiplier is back to zero.
  AddFailures(0, 5);
  EXPECT_EQ(Sweep(absl::Seconds(40)), "0");
  EXPECT_EQ(Sweep(absl::Seconds(45)), "");
}

TEST_F(EjectionTest, DurationIsCapped) {
  absl::Duration now;
  for (int i = 0; i < 100; ++i) {
    AddFailures(0, 5);
    ASSERT_EQ(Sweep(now), "0");
    now += OutlierDetector::kMaxEjectionTime;
    ASSERT_EQ(Sweep(now), "") << "ejection " << i;
  }
}

TEST_F(EjectionTest, DropsStateOfRemovedBackend) {
  AddFailures(0, 5);
  EXPECT_EQ(Sweep(absl::Seconds(1)), "0");
  const auto first = candidates_.front();
  candidates_.erase(candidates_.begin());
  EXPECT_EQ(Sweep(absl::Seconds(2)), "");
}

}  // namespace
}  // namespace synod::balancer
