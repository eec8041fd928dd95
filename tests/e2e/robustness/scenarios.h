// The two scenarios of robustness_test.cc. Both fail the current test if a guarantee does not hold.
#ifndef SYNOD_TESTS_E2E_ROBUSTNESS_SCENARIOS_H_
#define SYNOD_TESTS_E2E_ROBUSTNESS_SCENARIOS_H_

#include "common/base/random.h"
#include "tests/e2e/support/random_damage.h"
#include "tests/e2e/support/security.h"

namespace synod::e2e {

inline constexpr size_t kMaxMembers = 5;

struct ScenarioConfiguration {
  Security security;
  bool use_request_ids = false;
  int member_count = 0;  // Per shard.
  // Number of members that bootstrap a cluster without shards. The others are added later.
  int bootstrap_member_count = 0;
  int shard_count = 0;  // Does not include the root.
  int balancer_count = 1;
  bool use_json = false;  // Applies to the clients of applications.h.
};

// For a cluster without shards. Kills, replaces and restores members, and injects partial failures
// of disks and links. After each action, every endpoint must serve writes, reads and lease
// renewals, and all hashes must be equal.
void RunMemberScenario(const ScenarioConfiguration& configuration, Random random,
                       ActionCounts& counts);

// Moves ranges between the shards. During each move, and during some purges, injects a fault into
// the source, the destination or the root. Between the moves, it makes an operator's mistakes. Each
// range has its own history, whose clients also call the nodes of all shards directly, which
// exposes a second owner. If `is_short`, it stops after a few faults.
void RunMoveScenario(const ScenarioConfiguration& configuration, bool is_short, Random random,
                     ActionCounts& counts);

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_ROBUSTNESS_SCENARIOS_H_
