// Checks that a client history is linearizable, using the order of the chosen Paxos log as the
// candidate linearization (the "witness"). The log is replayed through the reference model. Every
// response must match the model's result at the corresponding point in the log, and the resulting
// order must be consistent with real time. Unlike a search over all orders, the check takes
// near-linear time. The rules below are numbered as in docs/internals/testing.md. For W5, see
// linearizer.h.
//
//   W1. An acknowledged write appears in the log exactly once, and a rejected write does not
//       appear. A write with a request ID may appear more than once but takes effect only once.
//       If the ID is rejected as too old, the model must agree. An earlier attempt may have run.
//       A write that a balancer retries takes effect only once, whichever sessions it uses.
//   W2. Every response matches the model's result, including the revision.
//   W3. If operation A completed before operation B was sent, A is ordered before B.
//   W4. A serializable read returns the state at the revision it reports. W3 does not apply.
//   W6. A read with a minimum revision never returns an older revision than its client has seen.
#ifndef SYNOD_TESTS_SIM_CHECKS_WITNESS_H_
#define SYNOD_TESTS_SIM_CHECKS_WITNESS_H_

#include <string>
#include <vector>

#include "services/paxos/value.h"
#include "tests/sim/checks/history.h"

namespace synod::sim {

// Returns a description of the first violation, or an empty string if the history is valid.
// `dedup_limits` must match the request deduplication limits that the nodes use.
std::string CheckHistory(const std::vector<paxos::Value>& chosen_log, const History& history,
                         const kv::DedupLimits& dedup_limits = {});

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CHECKS_WITNESS_H_
