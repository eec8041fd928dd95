// Nothing that has to be right reads a clock that may jump, checked against the text of the
// sources.
#ifndef SYNOD_TESTS_LINT_WALL_CLOCK_H_
#define SYNOD_TESTS_LINT_WALL_CLOCK_H_

#include <string>
#include <vector>

#include "tests/lint/include_direction.h"

namespace synod::lint {

// One line for each place that reads the wall clock, or waits by it, and has no row in the table,
// as "services/kv/store.cc:12: absl::Now( reads it". Ordered by path.
std::vector<std::string> WallClockUses(const SourceTree& tree);

}  // namespace synod::lint

#endif  // SYNOD_TESTS_LINT_WALL_CLOCK_H_
