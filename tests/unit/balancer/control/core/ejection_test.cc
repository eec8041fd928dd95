#include "balancer/control/core/ejection.h"

#include "absl/strings/str_cat.h"
#include "gtest/gtest.h"
#include "tests/support/time_points.h"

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
  // Updates the detector and returns the indexes of the ejected backends as a string of digits. For
  // example, "12" means that backends 1 and 2 are ejected.
  std::string UpdateEjections(MonotonicTime now, size_t min_active_backends = 2) {
    detector_.UpdateEjections(candidates_, min_active_backends, now);
    std::string ejected;
    for (int i = 0; i < 3; ++i) {
      if (detector_.IsEjected(Address(i))) absl::StrAppend(&ejected, i);
    }
    return ejected;
  }

  std::vector<OutlierDetector::Candidate> candidates_;
  OutlierDetector detector_;
};

TEST_F(EjectionTest, EjectsAfterFiveConsecutiveFailures) {
  AddFailures(1, 4);
  EXPECT_EQ(UpdateEjections(AtSecond(1)), "");
  AddFailures(1, 1);
  EXPECT_EQ(UpdateEjections(AtSecond(2)), "1");
}

TEST_F(EjectionTest, EjectsBackendWithMostFailuresFirstAndKeepsMinimumInService) {
  AddFailures(0, 5);
  AddFailures(1, 9);
  AddFailures(2, 7);
  EXPECT_EQ(UpdateEjections(AtSecond(1)), "1");
  EXPECT_EQ(UpdateEjections(AtSecond(2), 3),
            "1");  // Raising min_active_backends does not end an ejection early.
  EXPECT_EQ(UpdateEjections(AtSecond(3), 1), "12");
}

TEST_F(EjectionTest, RestoresBackendAfterEjectionTimeAndResetsFailures) {
  AddFailures(0, 5);
  EXPECT_EQ(UpdateEjections(AtSecond(10)), "0");
  EXPECT_EQ(UpdateEjections(AtSecond(14.9)), "0");
  EXPECT_EQ(UpdateEjections(AtSecond(15)), "");
  EXPECT_EQ(UpdateEjections(AtSecond(15.1)), "");
}

TEST_F(EjectionTest, EjectionTimeGrowsWithEachEjectionAndShrinksWhileHealthy) {
  AddFailures(0, 5);
  EXPECT_EQ(UpdateEjections(AtSecond(0)), "0");
  EXPECT_EQ(UpdateEjections(AtSecond(5)), "");
  AddFailures(0, 5);
  EXPECT_EQ(UpdateEjections(AtSecond(6)), "0");
  EXPECT_EQ(UpdateEjections(AtSecond(15.9)), "0");  // The second ejection lasts 10 s.
  EXPECT_EQ(UpdateEjections(AtSecond(16)), "");
  EXPECT_EQ(UpdateEjections(AtSecond(26)), "");  // The ejection time shrinks every 10 s.
  EXPECT_EQ(UpdateEjections(AtSecond(36)), "");  // The next ejection lasts 5 s again.
  AddFailures(0, 5);
  EXPECT_EQ(UpdateEjections(AtSecond(40)), "0");
  EXPECT_EQ(UpdateEjections(AtSecond(45)), "");
}

TEST_F(EjectionTest, EjectionTimeIsCapped) {
  MonotonicTime now;
  for (int i = 0; i < 100; ++i) {
    AddFailures(0, 5);
    ASSERT_EQ(UpdateEjections(now), "0");
    now += EjectionOptions().max_time;
    ASSERT_EQ(UpdateEjections(now), "") << "ejection " << i;
  }
}

TEST_F(EjectionTest, DropsStateOfRemovedBackend) {
  AddFailures(0, 5);
  EXPECT_EQ(UpdateEjections(AtSecond(1)), "0");
  const auto removed_candidate = candidates_.front();
  candidates_.erase(candidates_.begin());
  EXPECT_EQ(UpdateEjections(AtSecond(2)), "");
}

TEST_F(EjectionTest, UsesConfiguredThresholdAndTime) {
  detector_ =
      OutlierDetector(EjectionOptions{.consecutive_failures = 2, .base_time = absl::Seconds(1)});
  AddFailures(0, 2);
  EXPECT_EQ(UpdateEjections(AtSecond(1)), "0");
  EXPECT_EQ(UpdateEjections(AtSecond(2)), "");
  detector_ = OutlierDetector(EjectionOptions{.consecutive_failures = 0});
  AddFailures(0, 100);
  EXPECT_EQ(UpdateEjections(AtSecond(3)), "");
}

TEST_F(EjectionTest, ReadReplicaDoesNotCountTowardMinimum) {
  candidates_[2].is_voter = false;
  AddFailures(0, 9);
  AddFailures(2, 5);
  EXPECT_EQ(UpdateEjections(AtSecond(1)), "2");
}

}  // namespace
}  // namespace synod::balancer
