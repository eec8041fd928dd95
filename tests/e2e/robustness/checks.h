// Checks that the history recorded by a robustness test satisfies Synod's guarantees. The event log
// is the complete list of watch events, read after the clients have stopped (see history.h).
#ifndef SYNOD_TESTS_E2E_ROBUSTNESS_CHECKS_H_
#define SYNOD_TESTS_E2E_ROBUSTNESS_CHECKS_H_

#include <string>
#include <vector>

#include "tests/e2e/robustness/history.h"

namespace synod::e2e {

// Returns a one-line description of each violation, up to a maximum of ten. The guarantees are:
//   - The operations on each key are linearizable, according to the simulator's checker.
//     Linearizability is compositional (Herlihy and Wing, 1990), so it is sufficient to check each
//     key separately.
//   - Revisions respect real-time order across keys, and every response agrees with the event log.
//   - A write is applied at most once, and never if the server reported it as not executed.
//   - The event log has no gaps, and every watcher received the same events in the same order.
//   - Every lease lasts for at least its TTL after the last acknowledged renewal.
std::vector<std::string> FindViolations(const History& history);

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_ROBUSTNESS_CHECKS_H_
