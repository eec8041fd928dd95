// Damages random files of a member, and waits for the member to repair itself.
//
// Not thread-safe. All functions report problems as test failures.
#ifndef SYNOD_TESTS_E2E_SUPPORT_RANDOM_DAMAGE_H_
#define SYNOD_TESTS_E2E_SUPPORT_RANDOM_DAMAGE_H_

#include <map>
#include <optional>
#include <string>

#include "common/base/random.h"
#include "tests/e2e/support/cluster.h"

namespace synod::e2e {

// How often each action, fault or reaction occurred.
using ActionCounts = std::map<std::string, int>;

void PrintCounts(const ActionCounts& counts);

// Flips a bit of a file in the node's data directory, or sometimes overwrites or truncates the
// file. Prefers the kinds of files that are rare in `counts`. Then calls AwaitRepair(). If
// `stop_signal` is set, sometimes stops the node with it before or after the damage.
void DamageRandomFile(Cluster& cluster, int node, std::optional<int> stop_signal, Random& random,
                      ActionCounts& counts);

// Waits until the node serves reads. If `await_scrub` is true, also waits for a whole pass of its
// scrubber without an error, which requires a short --scrub-interval. Restarts the node whenever it
// exits, as a supervisor would.
void AwaitRepair(Cluster& cluster, int node, bool await_scrub, ActionCounts& counts);

// Expects that all members have the same hash at the current revision. Writes may continue.
void ExpectMembersAgree(const Cluster& cluster);

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_SUPPORT_RANDOM_DAMAGE_H_
