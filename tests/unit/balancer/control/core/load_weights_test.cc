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
  void ReportLoad(const std::string& address, double qps, double cpu_utilization, double eps = 0) {
    ObservedBackend& observed = observed_[address];
    observed.connected = true;
    observed.view.emplace();
    observed.view->requests_per_second = qps;
    observed.view->cpu_utilization = cpu_utilization;
    observed.view->errors_per_second = eps;
  }
  // Advances the clock by `seconds` and returns the resulting weights. Each backend repeats its
  // load report once per second during that time.
  std::map<std::string, uint32_t> WeightsAfterSeconds(int seconds) {
    for (int i = 0; i < seconds; ++i) {
      now_ += absl::Seconds(1);
      for (auto& [address, observed] : observed_) observed.view_receive_time = now_;
      weights_.Update(observed_, backends_, now_);
    }
    return weights_.weights();
  }

  ObservedBackends observed_;
  std::vector<Backend> backends_;
  LoadWeights weights_;
  MonotonicTime now_ = MonotonicTime::FromOrigin(absl::Hours(1));
};

TEST_F(LoadWeightsTest, HasNoWeightsForTenSecondsAfterFirstReport) {
  ReportLoad("a", 100, 0.5);
  ReportLoad("b", 100, 0.5);
  EXPECT_THAT(WeightsAfterSeconds(10), IsEmpty());
  EXPECT_THAT(WeightsAfterSeconds(1), ElementsAre(Pair("a", 1000), Pair("b", 1000)));
}

// gRPC's weighted round robin (gRFC A58) defines weight = qps / (utilization + eps / qps), where
// eps is errors per second.
TEST_F(LoadWeightsTest, MatchesGrpcWeightedRoundRobinFormula) {
  ReportLoad("a", 100, 0.25);
  ReportLoad("b", 100, 0.75);
  EXPECT_THAT(WeightsAfterSeconds(11), ElementsAre(Pair("a", 1500), Pair("b", 500)));
  ReportLoad("a", 100, 0.25, 50);  // The effective utilization is 0.25 + 0.5, the same as b's.
  EXPECT_THAT(WeightsAfterSeconds(1), ElementsAre(Pair("a", 1000), Pair("b", 1000)));
}

// An invalid report from one node must not affect the weights of the other nodes.
TEST_F(LoadWeightsTest, IgnoresNonFiniteReports) {
  constexpr double kInfinity = std::numeric_limits<double>::infinity();
  constexpr double kNan = std::numeric_limits<double>::quiet_NaN();
  for (const double non_finite_value : {kInfinity, kNan, -kInfinity}) {
    ReportLoad("a", 100, 0.25);
    ReportLoad("b", 100, 0.75);
    ReportLoad("c", non_finite_value, 0.5, non_finite_value);
    EXPECT_THAT(WeightsAfterSeconds(20), ElementsAre(Pair("a", 1500), Pair("b", 500)))
        << non_finite_value;
  }
}

TEST_F(LoadWeightsTest, IgnoresChangesUpToFivePercent) {
  ReportLoad("a", 100, 0.5);
  ReportLoad("b", 100, 0.5);
  WeightsAfterSeconds(11);
  ReportLoad("a", 108, 0.5);
  EXPECT_THAT(WeightsAfterSeconds(1), ElementsAre(Pair("a", 1000), Pair("b", 1000)));
  ReportLoad("a", 120, 0.5);
  EXPECT_THAT(WeightsAfterSeconds(1), ElementsAre(Pair("a", 1091), Pair("b", 909)));
}

TEST_F(LoadWeightsTest, IgnoresReportsWithoutRequestsOrUtilization) {
  ReportLoad("a", 100, 0.5);
  ReportLoad("b", 100, 0.25);
  ReportLoad("c", 0, 0.5);
  ReportLoad("d", 100, -1);
  EXPECT_THAT(WeightsAfterSeconds(11), ElementsAre(Pair("a", 667), Pair("b", 1333)));
}

TEST_F(LoadWeightsTest, HasNoWeightsIfOnlyOneBackendReportsLoad) {
  ReportLoad("a", 100, 0.5);
  ReportLoad("b", 0, 0);
  EXPECT_THAT(WeightsAfterSeconds(20), IsEmpty());
}

TEST_F(LoadWeightsTest, WaitsAnotherTenSecondsAfterReconnect) {
  ReportLoad("a", 100, 0.5);
  ReportLoad("b", 100, 0.5);
  WeightsAfterSeconds(20);
  observed_["b"].connected = false;
  EXPECT_THAT(WeightsAfterSeconds(1), IsEmpty());
  observed_["b"].connected = true;
  EXPECT_THAT(WeightsAfterSeconds(9), IsEmpty());
  EXPECT_THAT(WeightsAfterSeconds(3), ElementsAre(Pair("a", 1000), Pair("b", 1000)));
}

TEST_F(LoadWeightsTest, ClampsWeightsThatAreFarFromTheMean) {
  for (int i = 0; i < 19; ++i) ReportLoad(std::string(1, static_cast<char>('a' + i)), 1, 1);
  ReportLoad("z", 1e6, 1);
  const auto weights = WeightsAfterSeconds(11);
  EXPECT_EQ(weights.at("a"), 10);
  EXPECT_EQ(weights.at("z"), 10'000);
}

TEST_F(LoadWeightsTest, WeightsExpireAfterThreeMinutesWithoutReports) {
  ReportLoad("a", 100, 0.5);
  ReportLoad("b", 100, 0.5);
  WeightsAfterSeconds(20);
  now_ += absl::Seconds(181);
  weights_.Update(observed_, backends_, now_);
  EXPECT_THAT(weights_.weights(), IsEmpty());
}

TEST_F(LoadWeightsTest, UsesReportsOfGenericBackends) {
  for (const auto& [address, utilization] : {std::pair{"a", 0.25}, {"b", 0.75}}) {
    observed_[address].connected = true;
    backends_.emplace_back().address = address;
    backends_.back().stats = std::make_shared<BackendStats>();
    backends_.back().stats->load_report.Put({.requests_per_second = 9, .utilization = utilization});
  }
  EXPECT_THAT(WeightsAfterSeconds(11), ElementsAre(Pair("a", 1500), Pair("b", 500)));
}

TEST_F(LoadWeightsTest, StalledBackendGetsMinimumWeightDespiteLowUtilization) {
  ReportLoad("a", 100, 0.5);
  ReportLoad("b", 100, 0.5);
  ReportLoad("c", 100, 0.25);
  WeightsAfterSeconds(11);
  backends_.emplace_back().address = "c";
  backends_.back().stats = std::make_shared<BackendStats>();
  backends_.back().score.relative_latency = 30;
  EXPECT_THAT(WeightsAfterSeconds(1), ElementsAre(Pair("a", 750), Pair("b", 750), Pair("c", 10)));
}

}  // namespace
}  // namespace synod::balancer
