// Compares what the balancer does by itself with its absence, in virtual time.
#include <gtest/gtest.h>

#include <array>

#include "tests/balancing/simulation.h"

namespace synod::balancing {
namespace {

const std::vector<Server> kAmpleServers(3);

void ExpectUntouched(const Workload& workload) {
  const FlowResult total = Simulate(workload).Total();
  EXPECT_EQ(total.delays, 0) << workload.Describe();
  EXPECT_EQ(total.rejections, 0) << workload.Describe();
}

double LossTo(Mechanism mechanism, const Workload& workload) {
  return MeasureLoss(workload, Simulate(workload), mechanism);
}

TEST(HarmTest, SlowDependencyCausesNoRejection) {
  for (const Curve& work : {Curve{{5, 0.2}, {10, 3}}, Curve{{5, 0.05}, {25, 2}}}) {
    ExpectUntouched({.flows = {{.rate = 30, .work = work, .timeout = 10},
                               {.rate = 50, .work = 0.01, .method = 1}},
                     .servers = kAmpleServers,
                     .duration = 40});
  }
}

TEST(HarmTest, RepeatedBurstsThatFitTheirDeadlineAllSucceed) {
  const Workload workload{.flows = {{.rate = 4,
                                     .work = 0.3,
                                     .timeout = 12,
                                     .spread = 0.3,
                                     .bursts = {{8, 500}, {22, 500}, {36, 500}, {50, 500}}}},
                          .servers = std::vector<Server>(6, {.slots = 4}),
                          .duration = 60};
  ExpectUntouched(workload);
  EXPECT_EQ(Simulate(workload).Total().success_rate(), 1);
}

TEST(HarmTest, AllCallsSucceedAfterOutage) {
  for (const double timeout : {0.5, 1., 2.}) {
    for (const double outage : {8, 30}) {
      const double end = 8 + outage;
      const Workload workload{.flows = {{.rate = 40,
                                         .work = {{8, 0.1}, {8, 99}, {end, 99}, {end, 0.1}},
                                         .timeout = timeout,
                                         .bursts = {{end + 2, 300}}}},
                              .servers = kAmpleServers,
                              .duration = end + 8,
                              .count_from = end + 2};
      EXPECT_EQ(Simulate(workload).Total().success_rate(), 1) << workload.Describe();
    }
  }
}

TEST(HarmTest, CallsThatMeetTheirDeadlinesAreUntouched) {
  ExpectUntouched({.flows = {{.rate = 108}}, .servers = std::vector<Server>(3, {.slots = 8})});
  for (const double work : {0.002, 0.2, 0.7}) {
    ExpectUntouched({.flows = {{.rate = {{3, 5}, {3, 3000}}, .work = work}},
                     .servers = kAmpleServers,
                     .duration = 5});
  }
}

TEST(HarmTest, LongTailStartsNoLimit) {
  ExpectUntouched({.flows = {{.rate = 100, .work = 1, .spread = 1}}, .servers = kAmpleServers});
}

TEST(HarmTest, KindThatAlwaysTimesOutDoesNotAffectOthers) {
  ExpectUntouched({.flows = {{.rate = 100, .work = 5, .timeout = 0.3, .method = 1},
                             {.rate = 100, .timeout = 0.05},
                             {.rate = 20, .timeout = 2}},
                   .servers = kAmpleServers});
}

TEST(HarmTest, CallsThatOnlyJustSucceedSurviveBesideHopelessOnes) {
  for (const double hopeless_timeout : {0.6, 1.}) {
    const Workload workload{
        .flows = {{.rate = 3, .work = 0.7}, {.rate = 27, .work = 2, .timeout = hopeless_timeout}},
        .servers = {{}},
        .duration = 45};
    EXPECT_GT(Simulate(workload).flows[0].success_rate(), 0.9) << workload.Describe();
  }
}

TEST(HarmTest, FixedLimitForgetsSlowCallsOnceIdle) {
  const Workload workload{.flows = {{.work = 0.02, .bursts = {{1, 4}, {30, 40}}},
                                    {.work = 4, .timeout = 10, .bursts = {{2, 4}}, .method = 1}},
                          .servers = {{}},
                          .fixed_limit = 4};
  EXPECT_EQ(Simulate(workload).Total().success_rate(), 1);
}

TEST(HarmTest, LimitIsWithdrawnIfCallsDoNotBecomeFaster) {
  const Workload workload{
      .flows = {{.rate = 100, .work = {{8, 0.1}, {12, 1.2}, {16, 1.2}, {20, 0.8}}}},
      .servers = kAmpleServers,
      .duration = 40,
      .count_from = 26};
  const Result result = Simulate(workload);
  EXPECT_TRUE(result.has_acted[static_cast<size_t>(Mechanism::kLimit)]);
  EXPECT_EQ(result.Total().success_rate(), 1);
}

TEST(HarmTest, ErrorsOfOneKeyEjectNothing) {
  const Workload workload{.flows = {{.rate = 15, .keys = 1, .always_fails = true},
                                    {.rate = 30, .keys = 30, .first_key = 1}},
                          .servers = kAmpleServers,
                          .policy = "ring_hash",
                          .duration = 90};
  EXPECT_EQ(Simulate(workload).ejections, 0);
}

TEST(HarmTest, BackendThatFailsAllKeysIsEjected) {
  Workload workload{
      .flows = {{.rate = 60, .keys = 30}}, .servers = kAmpleServers, .policy = "ring_hash"};
  workload.servers[0].errors = {5, 30};
  EXPECT_LT(LossTo(Mechanism::kEjection, workload), -0.1);
}

TEST(HarmTest, SaturatedPoolKeepsBackendThatServesMostCalls) {
  Workload workload{.flows = {{.rate = 70}},
                    .servers = {{.slots = 8}, {.slots = 8, .errors = {5, 60}, .error_rate = 0.2}},
                    .policy = "round_robin",
                    .duration = 60};
  EXPECT_LT(LossTo(Mechanism::kEjection, workload), 0.1);
}

// balancing-sweep runs many more workloads, from a random seed.
TEST(HarmTest, RandomWorkloadsLoseLittleToAnyMechanism) {
  constexpr int kWorkloads = 40;
  std::array<double, kMechanismNames.size()> total_losses = {};
  for (uint64_t seed = 1000; seed < 1000 + kWorkloads; ++seed) {
    const Workload workload = RandomWorkload(seed);
    const Result result = Simulate(workload);
    EXPECT_EQ(result.unjustified_interventions, 0) << workload.Describe();
    for (size_t i = 0; i < total_losses.size(); ++i) {
      const double loss = MeasureLoss(workload, result, static_cast<Mechanism>(i));
      EXPECT_LT(loss, 0.2) << kMechanismNames[i] << ", " << workload.Describe();
      total_losses[i] += std::max(0., loss);
    }
  }
  for (size_t i = 0; i < total_losses.size(); ++i)
    EXPECT_LT(total_losses[i] / kWorkloads, 0.01) << kMechanismNames[i];
}

}  // namespace
}  // namespace synod::balancing
