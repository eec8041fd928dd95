// A randomized test of the guarantees in docs/guarantees.md on real processes. A seed determines
// the configuration, the order of the faults and operator actions, and which members they affect
// (scenarios.h). Meanwhile, clients record a history that is checked at the end (workload.h), and
// others behave like applications (applications.h).
//
//   robustness_test                            runs two fixed seeds
//   SYNOD_E2E_SEED=7 robustness_test           runs the given seed
//   SYNOD_E2E_SECONDS=1800 robustness_test     runs random seeds for this many seconds
//
// The seed does not determine the timing, so a failure may take several runs to reproduce.
#include <iostream>

#include "absl/strings/str_cat.h"
#include "gtest/gtest.h"
#include "tests/e2e/robustness/scenarios.h"
#include "tests/e2e/robustness/seeds.h"

namespace synod::e2e {
namespace {

// Both seeds enable authentication. The first uses TLS, bootstraps a cluster with one member and
// adds more. The second has two shards and two balancers, and stops after a few faults.
constexpr uint64_t kMemberSeed = 23;
constexpr uint64_t kShardSeed = 22;

ScenarioConfiguration RandomConfiguration(uint64_t seed, Random& random) {
  ScenarioConfiguration configuration = {
      .security = {.tls = random.Chance(0.6), .auth = random.Chance(0.6)},
      .use_request_ids = random.Chance(0.5),
      .member_count = static_cast<int>(random.Between(1, kMaxMembers))};
  configuration.bootstrap_member_count = random.Chance(0.5) ? 1 : configuration.member_count;
  configuration.shard_count = static_cast<int>((seed + 1) % 3);  // A run covers all three soon.
  if (configuration.shard_count > 0) configuration.member_count = random.Chance(0.75) ? 3 : 1;
  configuration.security.expiring_tokens =
      configuration.security.auth && (configuration.shard_count == 0 || random.Chance(0.5));
  configuration.balancer_count = static_cast<int>(random.Between(1, 2));
  configuration.use_json = random.Chance(0.4);
  return configuration;
}

void RunRobustnessSeed(uint64_t seed, ActionCounts& counts) {
  Random random(seed);
  const ScenarioConfiguration configuration = RandomConfiguration(seed, random);
  std::cout << "seed " << seed << ": " << ::testing::PrintToString(configuration.security) << ", "
            << (configuration.use_json ? "JSON, " : "gRPC, ")
            << (configuration.use_request_ids ? "request IDs, " : "")
            << configuration.balancer_count << " balancers, " << configuration.shard_count
            << " shards, " << configuration.member_count << " members" << std::endl;
  SCOPED_TRACE(absl::StrCat("to reproduce: SYNOD_E2E_SEED=", seed, " robustness_test"));
  if (configuration.shard_count == 0) {
    RunMemberScenario(configuration, random.Fork(), counts);
  } else {
    RunMoveScenario(configuration, /*is_short=*/seed == kShardSeed, random.Fork(), counts);
  }
  ++counts["seeds"];
}

// Tier: release
TEST(RobustnessTest, GuaranteesHoldUnderOperatorActions) {
  RunSeeds({kMemberSeed, kShardSeed}, RunRobustnessSeed);
}

}  // namespace
}  // namespace synod::e2e
