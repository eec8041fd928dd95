// Checks a history against Synod's guarantees. The checks have no side effects.
#ifndef SYNOD_TESTS_E2E_ROBUSTNESS_CHECKS_H_
#define SYNOD_TESTS_E2E_ROBUSTNESS_CHECKS_H_

#include <string>
#include <vector>

#include "tests/e2e/robustness/history.h"

namespace synod::e2e {

// Returns a line for each violation, up to ten. The rules are:
//   - The operations on each key are linearizable, according to the simulator's checker.
//     Linearizability is compositional (Herlihy and Wing, 1990), so this covers all keys together.
//   - Revisions follow real time across keys, and every response matches the log at its revision.
//   - A write is applied at most once, and never if the server reported it as not executed.
//   - The log has no gaps, and every watcher received exactly the log.
//   - No lease ended before its TTL had passed since the last acknowledged renewal.
std::vector<std::string> FindViolations(const History& history);

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_ROBUSTNESS_CHECKS_H_
