// Scans the sources for uses of the wall clock. The wall clock can jump, so correctness must not
// depend on it.
#ifndef SYNOD_TESTS_LINT_WALL_CLOCK_H_
#define SYNOD_TESTS_LINT_WALL_CLOCK_H_

#include <string>
#include <vector>

#include "tests/lint/source_tree.h"

namespace synod::lint {

// Returns one message for each line that reads the wall clock or waits for a wall-clock deadline,
// sorted by path. The paths listed in wall_clock.cc are exempt. Example:
//   services/store/kv/store.cc:12: absl::Now( reads the wall clock
std::vector<std::string> WallClockUses(const SourceTree& tree);

}  // namespace synod::lint

#endif  // SYNOD_TESTS_LINT_WALL_CLOCK_H_
