// Checks that the #include directives between directories form no cycle. A directory and its
// subdirectory count as different directories.
//
// Thread-safe.
#ifndef SYNOD_TESTS_LINT_INCLUDE_CYCLES_H_
#define SYNOD_TESTS_LINT_INCLUDE_CYCLES_H_

#include <string>
#include <vector>

#include "tests/lint/source_tree.h"

namespace synod::lint {

// Returns one message per cycle found, with one example include for each edge of the cycle:
//   include cycle: common/a -> common/b -> common/a
//     common/a/x.cc:3: includes common/b/y.h
//     common/b/y.h:5: includes common/a/x.h
// The result is empty only if there is no cycle, but it may omit some of the cycles that overlap.
// Headers that are not in `tree` are ignored.
std::vector<std::string> IncludeCycles(const SourceTree& tree);

}  // namespace synod::lint

#endif  // SYNOD_TESTS_LINT_INCLUDE_CYCLES_H_
