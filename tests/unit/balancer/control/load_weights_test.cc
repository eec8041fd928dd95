#include "balancer/control/core/load_weights.h"

#include <limits>

#include "gmock/gmock.h"
#include "gtest/gtest.h"

namespace synod::balancer {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;
using ::testing::Pair;

class LoadWeightsTest : public ::testing::Test {
 protected:
  void Report(const std::string& address, double qps, double cpu, double errors = 0) {
    ObservedBackend& observed = observed_[address];
    observed.connected = true;
    observed.view.emplace();
    observed.view->requests_per_second = qps;
    observed.view->cpu_utilization = cpu;
    observed.view->errors_per_second = errors;
  }
  // Advances time by `seconds`, with one report per backend per second, and returns the weights.
  std::map<std::string, uint32_t> WeightsAfter(int seconds) {
    for (int i = 0; i < seconds; ++i) {
      now_ += absl::Seconds(1);
      for (auto& [address, observed] : observed_) observed.view_receive_time = now_;
      weights_.Update(observed_, now_);
    }
    return weights_.weights();
  }

  ObservedBackends observed_;
  LoadWeights weights_;
  absl::Duration now_ = absl::Hours(1);
};

TEST_F(LoadWeightsTest, HasNoWeightsDuringBlackoutPeriod) {
  Report("a", 100, 0.5);
  Report("b", 100, 0.5);
  EXPECT_THAT(WeightsAfter(10), IsEmpty());
  EXPECT_THAT(WeightsAfter(1), ElementsAre(Pair("a", 1000), Pair("b", 1000)));
}

// gRFC A58: weight = qps / (utilization + eps / qps), where eps is errors per second.
TEST_F(LoadWeightsTest, MatchesA58Formula) {
  Report("a", 100, 0.25);
  Report("b", 100, 0.75);
  EXPECT_THAT(WeightsAfter(11), ElementsAre(Pair("a", 1500), Pair("b", 500)));
  Report("a", 100, 0.25, 50);  // The effective utilization is 0.25 + 0.5, the same as b's.
  EXPECT_THAT(WeightsAfter(1), ElementsAre(Pair("a", 1000), Pair("b", 1000)));
}

// An invalid report from one node must not affect the weights of the other nodes.
TEST_F(LoadWeightsTest, IgnoresNonFiniteReports) {
  constexpr double kInfinity = std::numeric_limits<double>::infinity();
  constexpr double kNan = std::numeric_limits<double>::quiet_NaN();
  for (const double non_finite_value : {kInfinity, kNan, -kInfinity}) {
    Report("a", 100, 0.25);
    Report("b", 100, 0.75);
    Report("c", non_finite_value, 0.5, non_finite_value);
    EXPECT_THAT(WeightsAfter(20), ElementsAre(Pair("a", 1500), Pair("b", 500))) << non_finite_value;
  }
}

TEST_F(LoadWeightsTest, IgnoresChangesUpToFivePercent) {
  Report("a", 100, 0.5);
  Report("b", 100, 0.5);
  WeightsAfter(11);
  Report("a", 108, 0.5);
  EXPECT_THAT(WeightsAfter(1), ElementsAre(Pair("a", 1000), Pair("b", 1000)));
  Report("a", 120, 0.5);
  EXPECT_THAT(WeightsAfter(1), ElementsAre(Pair("a", 1091), Pair("b", 909)));
}

TEST_F(LoadWeightsTest, IgnoresReportsWithoutRequestsOrUtilization) {
  Report("a", 100, 0.5);
  Report("b", 100, 0.25);
  Report("c", 0, 0.5);
  Report("d", 100, -1);
  EXPECT_THAT(WeightsAfter(11), ElementsAre(Pair("a", 667), Pair("b", 1333)));
}

TEST_F(LoadWeightsTest, RequiresAtLeastTwoWeights) {
  Report("a", 100, 0.5);
  Report("b", 0, 0);
  EXPECT_THAT(WeightsAfter(20), IsEmpty());
}

TEST_F(LoadWeightsTest, RestartsBlackoutAfterReconnect) {
  Report("a", 100, 0.5);
  Report("b", 100, 0.5);
  WeightsAfter(20);
  observed_["b"].connected = false;
  EXPECT_THAT(WeightsAfter(1), IsEmpty());
  observed_["b"].connected = true;
  EXPECT_THAT(WeightsAfter(9), IsEmpty());
  EXPECT_THAT(WeightsAfter(3), ElementsAre(Pair("a", 1000), Pair("b", 1000)));
}

TEST_F(LoadWeightsTest, ClampsToOnePercentAndTenTimesMean) {
  for (int i = 0; i < 19; ++i) Report(std::string(1, static_cast<char>('a' + i)), 1, 1);
  Report("z", 1e6, 1);
  const auto weights = WeightsAfter(11);
  EXPECT_EQ(weights.at("a"), 10);
  EXPECT_EQ(weights.at("z"), 10'000);
}

TEST_F(LoadWeightsTest, ExpiresAfterThreeMinutesWithoutReports) {
  Report("a", 100, 0.5);
  Report("b", 100, 0.5);
  WeightsAfter(20);
  now_ += absl::Seconds(181);
  weights_.Update(observed_, now_);
  EXPECT_THAT(weights_.weights(), IsEmpty());
}

}  // namespace
}  // namespace synod::balancer
