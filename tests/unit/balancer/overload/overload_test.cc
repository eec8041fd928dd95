// Runs the overload protection in virtual time. Unless a test says otherwise, three backends with
// eight slots serve 120 calls per second, which take 200 ms and have a deadline of one second.
#include <gtest/gtest.h>

#include "tests/balancing/simulation.h"

namespace synod::balancing {
namespace {

constexpr double kOnset = 5;

// The first flow is a light client. The second one rises to `factor` times the capacity, and the
// results count from ten deadlines after that.
Workload Overload(double factor, int slots = 8, double work = 0.2, double timeout = 1) {
  const double capacity = 3 * slots / work;
  const double onset = kOnset * timeout;
  const Flow light{.rate = capacity / 12, .work = work, .timeout = timeout};
  Flow heavy = light;
  heavy.rate = {{onset, capacity / 2}, {onset, factor * capacity}};
  return {.flows = {light, heavy},
          .servers = std::vector<Server>(3, {.slots = slots}),
          .duration = onset + 30 * timeout,
          .count_from = onset + 10 * timeout};
}

Workload ExecutingCanceledCalls(Workload workload) {
  for (Server& server : workload.servers) server.on_cancel = Server::OnCancel::kExecutes;
  return workload;
}

Workload WithBalancers(int balancers, Workload workload) {
  workload.balancers = balancers;
  return workload;
}

Workload Later(double seconds, Workload workload) {
  workload.duration += seconds;
  workload.count_from += seconds;
  return workload;
}

void ExpectProtected(Workload workload, double min_goodput = 0.9, double min_light_rate = 0.9) {
  double slot_seconds = 0;
  for (const Server& server : workload.servers)
    slot_seconds += server.slots * (workload.duration - workload.count_from);
  for (const uint64_t seed : {1, 2}) {
    workload.seed = seed;
    const Result result = Simulate(workload);
    EXPECT_GE(result.Total().useful_work / slot_seconds, min_goodput) << workload.Describe();
    EXPECT_GE(result.flows[0].success_rate(), min_light_rate) << workload.Describe();
  }
}

TEST(OverloadTest, KeepsCapacityAndServesLightClient) {
  ExpectProtected(Overload(1.2));
  ExpectProtected(Overload(2));
  ExpectProtected(Overload(10));
  ExpectProtected(Overload(2, /*slots=*/2, /*work=*/0.01, /*timeout=*/0.1));
  ExpectProtected(Overload(2, /*slots=*/4, /*work=*/0.2, /*timeout=*/4));
}

TEST(OverloadTest, ProtectsBackendsThatExecuteCanceledCalls) {
  ExpectProtected(ExecutingCanceledCalls(Overload(2)));
  ExpectProtected(Later(20, ExecutingCanceledCalls(Overload(10))));
}

TEST(OverloadTest, ProtectsBackendsOfEightBalancers) {
  ExpectProtected(WithBalancers(8, Overload(2)), 0.9, /*min_light_rate=*/0.7);
  ExpectProtected(ExecutingCanceledCalls(WithBalancers(8, Overload(2))), 0.9, 0.7);
}

TEST(OverloadTest, LimitsEachOfManyBalancersToLessThanOneCall) {
  const Workload workload = Later(30, WithBalancers(8, Overload(2, /*slots=*/2)));
  ExpectProtected(workload, /*min_goodput=*/0.6, /*min_light_rate=*/0.3);
  ExpectProtected(ExecutingCanceledCalls(workload), 0.6, 0.3);
}

TEST(OverloadTest, MethodsShareOneLimit) {
  Workload workload = Overload(2);
  Flow heavy = workload.flows.back();
  workload.flows.pop_back();
  heavy.rate = {{kOnset, 3}, {kOnset, 12}};
  heavy.client = 1;
  for (heavy.method = 0; heavy.method < 20; ++heavy.method) workload.flows.push_back(heavy);
  ExpectProtected(workload);
}

TEST(OverloadTest, ManyConnectionsDoNotRaiseShareOfClient) {
  Workload workload = Overload(10);
  workload.flows[1].connections = 200;
  ExpectProtected(workload);
}

TEST(OverloadTest, UnequalBackendsKeepTheirCapacity) {
  Workload workload = Overload(2);
  workload.servers = {{.slots = 2}, {.slots = 6}, {.slots = 16}};
  ExpectProtected(workload, 0.9, /*min_light_rate=*/0.8);
  workload.policy = "round_robin";
  ExpectProtected(workload);
}

TEST(OverloadTest, SlowdownThatCausesOverloadKeepsNewCapacity) {
  Workload workload = Overload(2);
  workload.flows[1].rate = 240;
  for (Flow& flow : workload.flows) flow.work = {{kOnset, 0.02}, {kOnset, 0.2}};
  ExpectProtected(workload);
  ExpectProtected(ExecutingCanceledCalls(workload));
}

TEST(OverloadTest, HopelessDeadlinesDoNotShrinkLimit) {
  Workload workload = Overload(2);
  workload.flows.push_back({.rate = 5, .timeout = 0.05});
  ExpectProtected(workload);
}

TEST(OverloadTest, FixedLimitProtectsCallsWithoutDeadlines) {
  Workload workload = Overload(2);
  workload.fixed_limit = 8;
  for (Flow& flow : workload.flows) flow.timeout = kForever;
  ExpectProtected(Later(15, workload));
}

TEST(OverloadTest, LimitEndsSoonAfterOverload) {
  Workload workload = Overload(10);
  workload.flows[1].rate = {{kOnset, 60}, {kOnset, 1200}, {15, 1200}, {15, 80}};
  workload.count_from = 19;
  const Result result = Simulate(workload);
  EXPECT_EQ(result.Total().success_rate(), 1);
  EXPECT_EQ(result.Total().delays, 0);
  EXPECT_EQ(result.limited_backends, 0);
}

TEST(OverloadTest, SaturatedBackendsAreNotEjected) {
  EXPECT_EQ(Simulate(Overload(10)).ejections, 0);
}

TEST(OverloadTest, LightClientAvoidsBackendThatHasHung) {
  Workload workload = Later(10, Overload(2));
  workload.policy = "round_robin";
  workload.servers[0].slowdown = 1000;
  ExpectProtected(workload, /*min_goodput=*/0.6, /*min_light_rate=*/0.8);
}

}  // namespace
}  // namespace synod::balancing
