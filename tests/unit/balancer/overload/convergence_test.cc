// Runs the overload protection in virtual time. Unless a test says otherwise, three backends with
// eight slots serve 120 calls per second, which take 200 ms and have a deadline of one second.
#include <gtest/gtest.h>

#include <deque>
#include <limits>

#include "tests/unit/balancer/overload/overload_simulation.h"

namespace synod::balancer {
namespace {

using Work = std::function<double(double, Random&)>;

Work Constant(double seconds) {
  return [seconds](double, Random&) { return seconds; };
}
Work Uniform(double min, double max) {
  return [min, max](double, Random& random) { return min + (max - min) * random.NextDouble(); };
}
Work Exponential(double mean) {
  return [mean](double, Random& random) { return 1e-6 - mean * std::log(1 - random.NextDouble()); };
}
Work ChangeAt(double time, const Work& before, const Work& after) {
  return [=](double now, Random& random) { return (now < time ? before : after)(now, random); };
}

struct OverloadCase {
  std::string name;
  std::vector<SimulatedClient> clients;  // The last one uses less than its share.
  std::vector<int> slots = {8, 8, 8};
  double from = 2;
  double until = 14;
  int fixed_limit = 0;
  bool executes_canceled_calls = false;
};

std::string CaseName(const ::testing::TestParamInfo<OverloadCase>& info) {
  return info.param.name;
}

using OverloadedPoolTest = ::testing::TestWithParam<OverloadCase>;

TEST_P(OverloadedPoolTest, KeepsCapacityAndServesLightClient) {
  const OverloadCase& load = GetParam();
  for (const uint64_t seed : {1, 2}) {
    OverloadSimulation simulation(load.slots, seed, load.fixed_limit);
    if (load.executes_canceled_calls) simulation.ExecuteCanceledCalls();
    const std::vector<SimulatedResults> results =
        simulation.Run(load.clients, load.from, load.until);
    double useful_seconds = 0;
    for (const SimulatedResults& result : results) useful_seconds += result.useful_seconds;
    double slot_seconds = 0;
    for (const int slots : load.slots) slot_seconds += slots * (load.until - load.from);
    EXPECT_GE(useful_seconds / slot_seconds, 0.9) << "seed " << seed;
    EXPECT_GE(results.back().success_rate(), 0.99) << "seed " << seed;
  }
}

constexpr double kNoDeadline = std::numeric_limits<double>::infinity();

INSTANTIATE_TEST_SUITE_P(
    Loads, OverloadedPoolTest,
    ::testing::Values(
        OverloadCase{"Twice", {{240}, {10}}}, OverloadCase{"TenTimes", {{1200}, {10}}},
        OverloadCase{.name = "TenTimesWithoutCancellation",
                     .clients = {{1200}, {10}},
                     .executes_canceled_calls = true},
        OverloadCase{.name = "LongDeadlineWithoutCancellation",
                     .clients = {{1200, 4}, {10, 4}},
                     .executes_canceled_calls = true},
        OverloadCase{.name = "SurgeWithoutCancellation",
                     .clients = {{60}, {.rate = 1140, .start = 5}, {10}},
                     .from = 7,
                     .until = 19,
                     .executes_canceled_calls = true},
        OverloadCase{"ManyConnectionsOfOneHost",
                     {{.rate = 1200, .connections = 200, .principal = 1}, {10}}},
        OverloadCase{"UnequalBackends", {{480}, {10}}, {2, 8, 14}},
        OverloadCase{"VariableWork", {{1200, 1, Uniform(0.1, 0.3)}, {10, 1, Uniform(0.1, 0.3)}}},
        OverloadCase{.name = "FastService",
                     .clients = {{4800, 0.1, Constant(0.01)}, {200, 0.1, Constant(0.01)}},
                     .until = 3},
        OverloadCase{"FastAndSlowMethods",
                     {{200}, {400, 1, Constant(0.02), 1}, {10, 1, Constant(0.02), 1}}},
        OverloadCase{"MethodsWithTheirOwnDeadlines",
                     {{90}, {300, 0.2, Constant(0.02), 1}, {48, 2, Constant(0.5), 2}, {10}}},
        OverloadCase{"BesideHopelessDeadlines", {{200, 0.05}, {240}, {10}}},
        OverloadCase{.name = "HeavyClientWithLongDeadline",
                     .clients = {{600, 30}, {10, 1}},
                     .from = 8,
                     .until = 20},
        OverloadCase{.name = "BackendsBecomeFaster",
                     .clients = {{600, 2, ChangeAt(5, Constant(0.4), Constant(0.1))},
                                 {5, 2, ChangeAt(5, Constant(0.4), Constant(0.1))}},
                     .from = 7},
        OverloadCase{.name = "FixedLimitWithoutDeadlines",
                     .clients = {{240, kNoDeadline}, {10, kNoDeadline}},
                     .until = 30,
                     .fixed_limit = 8}),
    CaseName);

using HealthyPoolTest = ::testing::TestWithParam<OverloadCase>;

TEST_P(HealthyPoolTest, CausesNoRejection) {
  const OverloadCase& load = GetParam();
  for (const uint64_t seed : {1, 2}) {
    OverloadSimulation simulation(load.slots, seed);
    for (const SimulatedResults& result : simulation.Run(load.clients, 0, load.until))
      EXPECT_EQ(result.rejections, 0) << "seed " << seed;
  }
}

const std::vector<int> kAmpleSlots = {9999, 9999, 9999};

INSTANTIATE_TEST_SUITE_P(
    Loads, HealthyPoolTest,
    ::testing::Values(
        OverloadCase{.name = "NinetyPercentLoad", .clients = {{108}}, .until = 60},
        OverloadCase{"Burst", {{10}, {.rate = 5000, .start = 5, .end = 5.3}}, kAmpleSlots},
        OverloadCase{"DependencySlowsDown",
                     {{300, 1, ChangeAt(5, Constant(0.01), Uniform(0.3, 0.9))}},
                     kAmpleSlots},
        OverloadCase{"SlowdownWithMoreLoad",
                     {{100, 1, ChangeAt(5, Uniform(0.15, 0.25), Uniform(0.3, 0.6))},
                      {.rate = 900, .work = Uniform(0.3, 0.6), .start = 5, .end = 8}},
                     kAmpleSlots},
        OverloadCase{"ClientWithTightDeadline",
                     {{300, 0.05, Exponential(0.2)}, {30, 2, Exponential(0.2)}},
                     kAmpleSlots},
        OverloadCase{"MethodThatAlwaysTimesOut", {{100, 0.3, Constant(5), 1}, {100}}, kAmpleSlots}),
    CaseName);

TEST(OverloadTest, SurgeOnAmpleBackendsFailsNoCall) {
  for (const double work : {0.002, 0.05, 0.2, 0.45, 0.7}) {
    for (const double earlier_rate : {1e-9, 5.}) {
      OverloadSimulation simulation(kAmpleSlots, /*seed=*/1);
      const std::vector<SimulatedClient> clients = {
          {earlier_rate, 1, Constant(work)}, {.rate = 3000, .work = Constant(work), .start = 3}};
      EXPECT_EQ(simulation.Run(clients, 0, 5).back().success_rate(), 1)
          << work << " s per call, after " << earlier_rate << " calls per second";
    }
  }
}

TEST(OverloadTest, BurstsThatFitTheirDeadlineCauseNoRejection) {
  std::vector<SimulatedClient> bursts;
  bursts.reserve(6);
  for (int i = 0; i < 6; ++i) {  // Each one takes about 2.9 s to serve.
    bursts.push_back({.rate = 28800,
                      .timeout = 4,
                      .work = Uniform(0.199, 0.203),
                      .principal = 1,
                      .start = 4. * i,
                      .end = 4. * i + 0.012});
  }
  for (const uint64_t seed : {3, 6, 9}) {
    OverloadSimulation simulation({8, 8, 8}, seed);
    for (const SimulatedResults& result : simulation.Run(bursts, 0, 24))
      EXPECT_EQ(result.rejections, 0) << "seed " << seed;
  }
}

TEST(OverloadTest, SurgeOfCallsThatNeedQuarterOfDeadlineKeepsCapacity) {
  for (const uint64_t seed : {1, 2}) {
    OverloadSimulation simulation({8, 8, 8}, seed);
    simulation.ExecuteCanceledCalls();
    const auto results = simulation.Run({{.rate = 960, .work = Uniform(0.25, 0.255)}}, 2, 12);
    EXPECT_GE(results[0].useful_seconds / (24 * 10), 0.9) << "seed " << seed;
  }
}

TEST(OverloadTest, BurstOfSlowerCallsFailsNoCall) {
  for (const uint8_t method : {0, 1}) {
    OverloadSimulation simulation({9999}, /*seed=*/1);
    const std::vector<SimulatedClient> clients = {
        {.rate = 10, .work = Constant(0.15), .end = 2},
        {.rate = 30000, .work = Constant(0.7), .method = method, .start = 3, .end = 3.01}};
    EXPECT_EQ(simulation.Run(clients, 0, 5).back().success_rate(), 1) << int{method};
  }
}

class WindowTest : public ::testing::Test {
 protected:
  // Returns the number of calls that were admitted at once.
  int Enter(int calls, absl::Duration elapsed = {}) {
    int count = 0;
    for (int i = 0; i < calls; ++i) {
      BackendGate::Ticket& ticket = tickets_.emplace_back();
      ticket.on_admitted = [this] { ++released_; };
      count += gate_.Enter(ticket, {0, absl::Seconds(10), elapsed}, MonotonicTime()).kind ==
               BackendGate::Admission::Kind::kAdmitted;
    }
    return count;
  }

  BackendGate gate_;
  std::deque<BackendGate::Ticket> tickets_;
  int released_ = 0;
};

TEST_F(WindowTest, GrowsWithCallsThatGiveNoSample) {
  ASSERT_EQ(Enter(200), 32);
  for (int i = 0; i < 32; ++i) gate_.Leave();
  EXPECT_EQ(released_, 56);
}

TEST_F(WindowTest, DoesNotDivertCallsToOtherBackends) {
  ASSERT_EQ(Enter(200), 32);
  EXPECT_EQ(gate_.backlog(), 0u);
}

TEST_F(WindowTest, HoldsCallsThatHaveWaitedForBackend) {
  EXPECT_EQ(Enter(200, /*elapsed=*/absl::Seconds(2)), 32);
}

TEST(OverloadTest, TimeoutsOfSaturatedBackendAreNotItsFault) {
  OverloadSimulation simulation({8, 8, 8}, /*seed=*/1);
  simulation.Run({{1200}}, 0, 4);
  EXPECT_EQ(simulation.unexplained_timeouts(), 0);
}

TEST(OverloadTest, BackendThatHangsDuringOverloadIsAtFault) {
  OverloadSimulation simulation({8, 8, 8}, /*seed=*/1);
  simulation.Run({{240, 1, ChangeAt(3, Constant(0.2), Constant(1000))}}, 0, 20);
  EXPECT_GT(simulation.unexplained_timeouts(), 5);
}

TEST(OverloadTest, LimitDisappearsAfterOverload) {
  OverloadSimulation simulation({8, 8, 8}, /*seed=*/1);
  EXPECT_EQ(simulation.Run({{.rate = 1200, .end = 5}, {100}}, 7, 40).back().success_rate(), 1);
  EXPECT_FALSE(simulation.is_limited());
}

TEST(OverloadTest, HiccupAfterSlowdownLeavesEnoughRoom) {
  OverloadSimulation simulation({9999, 9999}, /*seed=*/1);
  const Work slow = Constant(0.7);
  const Work work = ChangeAt(3, Constant(0.1), ChangeAt(6, slow, ChangeAt(7, Constant(1.5), slow)));
  EXPECT_GE(simulation.Run({{50, 1, work}}, 8, 20).back().success_rate(), 0.97);
}

TEST(OverloadTest, SlowdownThatCausesOverloadKeepsNewCapacity) {
  OverloadSimulation simulation({8, 8, 8}, /*seed=*/1);
  const Work work = ChangeAt(5, Constant(0.05), Constant(0.4));
  EXPECT_GE(simulation.Run({{100, 1, work}}, 8, 20).back().successes, 0.9 * 60 * 12);
}

TEST(OverloadTest, RecoversAfterAllCallsHaveTimedOut) {
  OverloadSimulation simulation(kAmpleSlots, /*seed=*/1);
  const Work outage = ChangeAt(5, Constant(0.1), ChangeAt(8, Constant(5), Constant(0.1)));
  EXPECT_EQ(simulation.Run({{300, 1, outage}}, 10, 14).back().success_rate(), 1);
}

}  // namespace
}  // namespace synod::balancer
