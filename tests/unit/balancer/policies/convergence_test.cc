// Tests routing, scoring and ejection together, on simulated backends.
#include "balancer/policies/policy.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/bench/queueing/simulation.h"

namespace synod::queueing {
namespace {

using ::testing::DoubleNear;
using ::testing::Each;

Result WithPerformance(const Pool& pool) {
  return Simulate(pool, "performance");
}

TEST(ConvergenceTest, PrefersFasterBackendsAtAnyScale) {
  for (const double unit : {1e-5, 1e-3, 2e-2}) {
    for (const double calls_per_unit : {0.05, 0.4}) {
      SCOPED_TRACE(::testing::Message() << unit << " " << calls_per_unit);
      const double rate = calls_per_unit / unit;
      const auto first_share = [&](double first, double others) {
        return WithPerformance({.servers = {{first * unit}, {others * unit}, {others * unit}},
                                .calls_per_second = rate,
                                .warm_up = 0.5 + 500 / rate,
                                .duration = 1 + 3000 / rate})
            .shares[0];
      };
      EXPECT_GT(first_share(20, 200), 0.9);
      EXPECT_LT(first_share(140, 50), 0.1);
      EXPECT_LT(first_share(200, 20), 0.01);
    }
  }
}

TEST(ConvergenceTest, EqualBackendsGetEqualSharesDespiteNoiseStreamsAndCostlyMethods) {
  for (const double rate : {20, 200, 2000}) {
    for (const int balancers : {1, 8}) {
      EXPECT_THAT(WithPerformance({.servers = {{.open_streams = 3}, {}, {}},
                                   .methods = {{0.95, 1}, {0.05, 50}},
                                   .calls_per_second = rate,
                                   .sigma = 1,
                                   .balancers = balancers})
                      .shares,
                  Each(DoubleNear(1 / 3., 0.05)))
          << rate << " " << balancers;
    }
  }
}

TEST(ConvergenceTest, SmallBackendIsNotOverloaded) {
  const Pool pool{.servers = {{0.1, 2}, {0.1, 8}, {0.1, 8}}, .calls_per_second = 110};
  EXPECT_LE(WithPerformance(pool).p99, Simulate(pool, "least_connections").p99);
}

TEST(ConvergenceTest, SlowBackendsOfLargePoolDoNotAffectP99) {
  Pool pool{.servers = std::vector<Server>(50)};
  for (int i = 0; i < 5; ++i) pool.servers[i].slowdown = 10;
  EXPECT_LT(WithPerformance(pool).p99, 0.03);
}

TEST(ConvergenceTest, AvoidsSlowBackendUntilItRecovers) {
  for (const double rate : {100, 2000}) {
    const Server slow{.service_time = 5e-4, .slowdown = 40, .fault_start = 5, .fault_end = 15};
    const auto share = [&](double from, double to) {
      return WithPerformance({.servers = {slow, {5e-4}, {5e-4}},
                              .calls_per_second = rate,
                              .warm_up = from,
                              .duration = to})
          .shares[0];
    };
    EXPECT_LT(share(7, 15), 0.02) << rate;
    EXPECT_GT(share(20, 30), 0.2) << rate;
  }
}

TEST(ConvergenceTest, AvoidsBackendThatHangsOrIsStoppedMostOfTheTime) {
  for (const Server& server : {Server{.service_time = 0.003, .slowdown = 1e6, .fault_start = 1},
                               Server{.service_time = 0.003, .paused_fraction = 0.8}}) {
    EXPECT_LT(WithPerformance({.servers = {server, {0.003}, {0.003}},
                               .calls_per_second = 10'000,
                               .warm_up = 2,
                               .duration = 5})
                  .shares[0],
              0.01);
  }
}

TEST(ConvergenceTest, FastestBackendShedsLoadFromManyBalancers) {
  const Pool pool{.servers = {{0.001, 1}, {0.003, 1}, {0.003, 1}},
                  .calls_per_second = 1400,
                  .balancers = 8,
                  .duration = 20};
  EXPECT_LT(WithPerformance(pool).mean, Simulate(pool, "least_connections").mean);
}

TEST(ConvergenceTest, EveryPolicyEjectsFailingBackend) {
  for (const std::string& policy : balancer::PolicyNames()) {
    for (const size_t count : {2, 3}) {
      for (const double error_rate : {0.2, 1.}) {
        SCOPED_TRACE(::testing::Message() << policy << " " << count << " " << error_rate);
        Pool pool{.servers = std::vector<Server>(count)};
        pool.servers[0] = {.error_rate = error_rate, .fault_start = 10};
        const Result result = Simulate(pool, policy);
        EXPECT_LT(result.error_rate, 0.01);
        EXPECT_TRUE(result.was_ejected[0]);
      }
    }
  }
}

TEST(ConvergenceTest, RequestsThatFailEverywhereEjectNoBackend) {
  for (const std::string& policy : balancer::PolicyNames()) {
    const Pool pool{
        .servers = {{0.02}, {0.02}, {0.2}},
        .methods = {{.frequency = 0.5, .error_rate = 0.3}, {.frequency = 0.5, .error_rate = 1}}};
    EXPECT_THAT(Simulate(pool, policy).was_ejected, Each(false)) << policy;
  }
}

}  // namespace
}  // namespace synod::queueing
