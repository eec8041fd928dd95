// Checks linearizability using the chosen log as the witness order. The log is replayed through the
// model. Every response must match the model's result at its position, and the positions must
// respect real-time order. Unlike a search over all orders, the check takes near-linear time.
//
//   W1. An acknowledged write appears in the log exactly once, and a rejected write does not
//       appear. A write with a request ID may appear more than once but takes effect only once. It
//       is rejected as too old if and only if the model has evicted its revision, in which case an
//       earlier attempt may have taken effect.
//   W2. Every response matches the model's result, including the revision.
//   W3. An operation that completed before another was sent is ordered before it.
//   W4. A serializable read returns the state at the revision it reports. W3 does not apply.
//   W6. A read with a minimum revision is not older than any revision its client has observed.
#ifndef SYNOD_TESTS_SIM_CHECKS_WITNESS_H_
#define SYNOD_TESTS_SIM_CHECKS_WITNESS_H_

#include <string>
#include <vector>

#include "services/paxos/value.h"
#include "tests/sim/checks/history.h"

namespace synod::sim {

// Returns a description of the first violation, or an empty string. `dedup` must match the limits
// that the nodes use.
std::string CheckHistory(const std::vector<paxos::Value>& chosen_log, const History& history,
                         const kv::DedupLimits& dedup = {});

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CHECKS_WITNESS_H_
