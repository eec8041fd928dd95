// Checks linearizability by searching for an order of the operations that is consistent with the
// key-value model and with real time. The search does not use the Paxos log. Its cost is
// exponential in the number of concurrent operations, so it is only suitable for short histories.
// It serves as an independent cross-check of the faster, log-based checker in witness.h.
//
// The algorithm is from Wing and Gong ("Testing and Verifying Concurrent Objects", 1993), with
// Lowe's memoization of (linearized operations, state) pairs ("Testing for Linearizability", 2017).
//
// The search ignores serializable reads, rejected operations, and reads without a response. A write
// without a response may take effect at any time after it was sent, or never.
#ifndef SYNOD_TESTS_SIM_CHECKS_LINEARIZER_H_
#define SYNOD_TESTS_SIM_CHECKS_LINEARIZER_H_

#include <cstddef>
#include <cstdint>

#include "tests/sim/checks/history.h"

namespace synod::sim {

enum class SearchOutcome {
  kLinearizable,
  kNotLinearizable,
  kStepLimitReached,  // The search was inconclusive.
  kHistoryTooLong,    // The history exceeds max_operations and was not searched.
  kNotStarted,        // The run failed earlier, or used features that the search does not model.
};

struct SearchLimits {
  size_t max_operations = 300;
  uint64_t max_steps = 10'000;  // One step per operation tried, at a few microseconds each.
};

SearchOutcome SearchLinearization(const History& history, const SearchLimits& limits);

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CHECKS_LINEARIZER_H_
