// For each bug that the simulator can inject (node/bug.h), finds the first seed that exposes it.
// The results are kept in tests/sim/bug_seeds.txt. Each seed runs in a forked process, so the
// caller must be single-threaded.
#ifndef SYNOD_TESTS_SIM_BUG_TABLE_H_
#define SYNOD_TESTS_SIM_BUG_TABLE_H_

#include <cstdint>
#include <ostream>

namespace synod::sim {

// For each injected bug, runs seeds 1 to `last_seed` until one fails, and prints the bug's name and
// that seed. Returns false if any bug is not caught.
bool PrintBugTable(uint64_t last_seed, std::ostream& out);

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_BUG_TABLE_H_
