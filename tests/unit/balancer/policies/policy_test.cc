#include "balancer/policies/policy.h"

#include <algorithm>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "absl/strings/str_join.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/unit/balancer/policies/backends.h"

namespace synod::balancer {
namespace {

using ::testing::DoubleNear;
using ::testing::ElementsAre;
using ::testing::HasSubstr;

constexpr MonotonicTime kPickTime = MonotonicTime::FromOrigin(absl::Seconds(1000));
constexpr int kPickCount = 100'000;

// Simulates one proxy worker with its own policy. Tests may modify the backends between picks.
class PolicyWorker {
 public:
  PolicyWorker(absl::string_view policy, size_t backend_count, uint64_t seed = 1)
      : backends(ReadyBackends(backend_count)), random_(seed), policy_(*MakePolicy(policy)) {}

  std::string Pick(MethodClass method_class = MethodClass::kRead) {
    return PickAmong(Pointers(backends), method_class);
  }
  std::string PickAmong(const std::vector<const Backend*>& candidates,
                        MethodClass method_class = MethodClass::kRead) {
    return candidates[policy_->Pick(candidates, {method_class, kPickTime, &random_, hash_key})]
        ->name;
  }
  std::string PickSequence(int count) {
    std::vector<std::string> names;
    for (int i = 0; i < count; ++i) names.push_back(Pick());
    return absl::StrJoin(names, " ");
  }
  // Picks a backend kPickCount times and returns the fraction of the picks that went to each
  // backend.
  std::vector<double> MeasureShares() {
    std::vector<double> shares(backends.size());
    for (int i = 0; i < kPickCount; ++i) shares[Pick()[0] - 'a'] += 1.0 / kPickCount;
    return shares;
  }
  void SetInFlight(size_t backend, uint32_t count) {
    ShardedCounter& calls = backends[backend].stats->ForClass(MethodClass::kRead).in_flight;
    calls.Add(count - calls.Sum());
  }

  void SetCost(size_t backend, double cost, MethodClass method_class = MethodClass::kRead) {
    backends[backend].stats->ForClass(method_class).cost = cost;
  }

  std::vector<Backend> backends;
  std::string hash_key;

 private:
  Random random_;
  std::unique_ptr<Policy> policy_;
};

MATCHER_P(IsShareNear, expected, "") {
  return std::abs(arg - expected) < 0.01;
}

TEST(PolicyTest, ListsDocumentedNames) {
  EXPECT_THAT(PolicyNames(), ElementsAre("round_robin", "random", "weighted", "performance",
                                         "least_request", "ring_hash"));
  for (const std::string& name : PolicyNames()) EXPECT_TRUE(MakePolicy(name).ok()) << name;
}

TEST(PolicyTest, UnknownPolicyErrorIncludesValidNames) {
  const auto policy = MakePolicy("fastest");
  EXPECT_EQ(policy.status().code(), absl::StatusCode::kInvalidArgument);
  EXPECT_THAT(std::string(policy.status().message()), HasSubstr("'fastest'"));
  EXPECT_THAT(std::string(policy.status().message()), HasSubstr("round_robin, random, weighted"));
}

TEST(RoundRobinTest, CyclesEvenly) {
  PolicyWorker worker("round_robin", 3);
  const std::string first_cycle = worker.PickSequence(3);
  EXPECT_EQ(worker.PickSequence(3), first_cycle);
  EXPECT_THAT(
      worker.MeasureShares(),
      ElementsAre(DoubleNear(1 / 3., 2e-5), DoubleNear(1 / 3., 2e-5), DoubleNear(1 / 3., 2e-5)));
}

TEST(RoundRobinTest, WorkersStartAtDifferentBackends) {
  std::map<std::string, int> first_picks;
  for (uint64_t seed = 0; seed < 300; ++seed)
    ++first_picks[PolicyWorker("round_robin", 3, seed).Pick()];
  for (const auto& [name, count] : first_picks) EXPECT_NEAR(count, 100, 30) << name;
  EXPECT_EQ(first_picks.size(), 3);
}

TEST(RoundRobinTest, RotationContinuesWhenBackendIsRemoved) {
  PolicyWorker worker("round_robin", 4);
  const std::string first = worker.Pick();
  const std::string second = worker.Pick();
  auto candidates = Pointers(worker.backends);
  std::erase_if(candidates, [&](const Backend* backend) { return backend->name == first; });
  const std::string third = worker.PickAmong(candidates);
  const std::string fourth = worker.PickAmong(candidates);
  EXPECT_EQ((std::set<std::string>{first, second, third, fourth}).size(), 4);
  EXPECT_EQ(worker.PickAmong(candidates), second);
}

TEST(RoundRobinTest, RetriesDoNotSkewDistribution) {
  PolicyWorker worker("round_robin", 3);
  std::map<std::string, int> counts;
  for (int i = 0; i < 3000; ++i) {
    const std::string name = worker.Pick();
    ++counts[name];
    if (name != "a") continue;
    auto other_backends = Pointers(worker.backends);
    other_backends.erase(other_backends.begin());
    ++counts[worker.PickAmong(other_backends)];
  }
  EXPECT_NEAR(counts["b"], counts["c"], 2);
}

TEST(RoundRobinTest, EachMethodClassHasItsOwnRotation) {
  PolicyWorker worker("round_robin", 2);
  std::map<std::string, int> read_counts;
  for (int i = 0; i < 100; ++i) {
    ++read_counts[worker.Pick(MethodClass::kRead)];
    worker.Pick(MethodClass::kStream);
  }
  EXPECT_EQ(read_counts["a"], 50);
}

TEST(RandomPolicyTest, IsUniformAndMemoryless) {
  PolicyWorker worker("random", 3);
  EXPECT_THAT(worker.MeasureShares(),
              ElementsAre(IsShareNear(1 / 3.), IsShareNear(1 / 3.), IsShareNear(1 / 3.)));
  int repeat_count = 0;
  std::string previous_name;
  for (int i = 0; i < kPickCount; ++i) {
    const std::string name = worker.Pick();
    repeat_count += name == previous_name;
    previous_name = name;
  }
  EXPECT_NEAR(repeat_count / double{kPickCount}, 1 / 3., 0.01);
}

// nginx produces exactly this order for weights 5, 1, 1.
TEST(WeightedTest, MatchesNginxSmoothWeightedRoundRobin) {
  PolicyWorker worker("weighted", 3);
  worker.backends[0].weight = 5;
  worker.backends[1].weight = 1;
  worker.backends[2].weight = 1;
  EXPECT_EQ(worker.PickSequence(7), "a a b a c a a");
  EXPECT_EQ(worker.PickSequence(7), "a a b a c a a");
}

TEST(WeightedTest, EveryFullCycleOfPicksMatchesWeights) {
  PolicyWorker worker("weighted", 3);
  worker.backends[0].weight = 5;
  worker.backends[1].weight = 3;
  worker.backends[2].weight = 1;
  for (int offset = 0; offset < 9; ++offset) {
    std::map<std::string, int> counts;
    for (int i = 0; i < 9; ++i) ++counts[worker.Pick()];
    EXPECT_EQ(counts["a"], 5);
    EXPECT_EQ(counts["b"], 3);
    EXPECT_EQ(counts["c"], 1);
    worker.Pick();
  }
}

TEST(WeightedTest, SharesMatchWeights) {
  struct Case {
    std::vector<std::optional<uint32_t>> weights;
    std::vector<double> shares;
  };
  const Case cases[] = {
      {{1, 2, 3}, {.1667, .3333, .5}},
      {{10, 20, std::nullopt}, {.2222, .4444, .3333}},  // A missing weight defaults to the mean.
      {{std::nullopt, std::nullopt, std::nullopt}, {.3333, .3333, .3333}},
      {{4, 0, 4}, {.5, 0, .5}},
      {{0, 0, 0}, {.3333, .3333, .3333}},
  };
  for (const Case& c : cases) {
    PolicyWorker worker("weighted", 3);
    for (size_t i = 0; i < 3; ++i) worker.backends[i].weight = c.weights[i];
    const auto shares = worker.MeasureShares();
    for (size_t i = 0; i < 3; ++i) EXPECT_NEAR(shares[i], c.shares[i], 1e-3) << i;
  }
}

TEST(WeightedTest, AdaptsQuicklyAfterLargeWeightChange) {
  PolicyWorker worker("weighted", 2);
  worker.backends[0].weight = 100'000;
  worker.backends[1].weight = 1;
  worker.PickSequence(50'000);
  worker.backends[0].weight = 1;
  EXPECT_EQ(worker.PickSequence(8), "b b a b a b a b");
}

// Load-based weights change constantly, so a lightly loaded worker may see new weights on every
// pick.
TEST(WeightedTest, FrequentWeightChangesDoNotStarveBackends) {
  PolicyWorker worker("weighted", 3);
  std::map<std::string, int> counts;
  for (uint32_t i = 0; i < 3000; ++i) {
    worker.backends[0].weight = 1001 + i % 2;
    worker.backends[1].weight = 1000;
    worker.backends[2].weight = 999 - i % 2;
    ++counts[worker.Pick()];
  }
  for (const char* name : {"a", "b", "c"}) EXPECT_NEAR(counts[name], 1000, 10) << name;
}

TEST(LeastRequestTest, PicksLeastLoadedBackendAndBreaksTiesRandomly) {
  PolicyWorker worker("least_request", 3);
  EXPECT_THAT(worker.MeasureShares(),
              ElementsAre(IsShareNear(1 / 3.), IsShareNear(1 / 3.), IsShareNear(1 / 3.)));
  worker.SetInFlight(2, 1);
  EXPECT_THAT(worker.MeasureShares(), ElementsAre(IsShareNear(.5), IsShareNear(.5), 0));
}

// As in Envoy's weighted least request policy, a backend's effective weight is weight / (calls in
// flight + 1).
TEST(LeastRequestTest, PicksInProportionToEffectiveWeightWhenWeightsDiffer) {
  PolicyWorker worker("least_request", 2);
  worker.backends[0].weight = 2;
  worker.backends[1].weight = 1;
  EXPECT_THAT(worker.MeasureShares(), ElementsAre(IsShareNear(2 / 3.), IsShareNear(1 / 3.)));
  worker.SetInFlight(0, 1);
  EXPECT_THAT(worker.MeasureShares(), ElementsAre(IsShareNear(.5), IsShareNear(.5)));
}

// The policy draws two backends at random and picks the less loaded one. If it could draw the same
// backend twice, the busiest of six backends would still receive 1/36 of the calls.
TEST(LeastRequestTest, NeverPicksBusiestBackend) {
  PolicyWorker worker("least_request", 6);
  worker.SetInFlight(3, 100);
  const auto shares = worker.MeasureShares();
  EXPECT_EQ(shares[3], 0);
  for (const size_t i : {0, 1, 2, 4, 5}) EXPECT_THAT(shares[i], IsShareNear(.2)) << i;
}

TEST(PerformanceTest, SendsOnlyProbesToSlowBackend) {
  PolicyWorker worker("performance", 3);
  worker.SetCost(2, 20);
  EXPECT_THAT(worker.MeasureShares(),
              ElementsAre(IsShareNear(.5), IsShareNear(.5), DoubleNear(.003, .001)));
}

TEST(PerformanceTest, TracksCostPerMethodClass) {
  PolicyWorker worker("performance", 2);
  worker.SetCost(0, 9, MethodClass::kRead);
  worker.SetCost(1, 9, MethodClass::kWrite);
  for (int i = 0; i < 10; ++i) {
    EXPECT_EQ(worker.Pick(MethodClass::kRead), "b");
    EXPECT_EQ(worker.Pick(MethodClass::kWrite), "a");
  }
}

TEST(PerformanceTest, SendsStreamToBackendWithFewestStreamsUnlessItIsSlow) {
  PolicyWorker worker("performance", 3);
  worker.backends[0].stats->ForClass(MethodClass::kStream).in_flight.Add(1000);
  worker.backends[1].stats->ForClass(MethodClass::kStream).in_flight.Add(10);
  EXPECT_EQ(worker.Pick(MethodClass::kStream), "c");
  worker.SetCost(2, 20);
  EXPECT_EQ(worker.Pick(MethodClass::kStream), "b");
}

TEST(PerformanceTest, IncludesBackendWithoutSamplesInRotation) {
  PolicyWorker worker("performance", 3);
  EXPECT_EQ((std::set<std::string>{worker.Pick(), worker.Pick(), worker.Pick()}).size(), 3);
}

TEST(RingHashTest, SpreadsKeysEvenlyAndMovesOnlyKeysOfRemovedBackend) {
  PolicyWorker worker("ring_hash", 4, /*seed=*/1);
  PolicyWorker other_worker("ring_hash", 3, /*seed=*/2);  // Does not have backend "d".
  std::map<std::string, int> counts;
  for (int i = 0; i < 4000; ++i) {
    worker.hash_key = other_worker.hash_key = absl::StrCat("tenant-", i);
    const std::string name = worker.Pick();
    ++counts[name];
    if (name == "d") continue;
    ASSERT_EQ(other_worker.Pick(), name) << worker.hash_key;
  }
  for (const char* name : {"a", "b", "c", "d"}) EXPECT_NEAR(counts[name], 1000, 120) << name;
}

TEST(RingHashTest, RotatesCallsWithoutKey) {
  PolicyWorker worker("ring_hash", 3);
  EXPECT_EQ((std::set<std::string>{worker.Pick(), worker.Pick(), worker.Pick()}).size(), 3);
}

}  // namespace
}  // namespace synod::balancer
