// Checks that the #include directives between directories do not form a cycle. A directory and its
// subdirectory count as different directories.
//
// Thread-safe.
#ifndef SYNOD_TESTS_LINT_INCLUDE_CYCLES_H_
#define SYNOD_TESTS_LINT_INCLUDE_CYCLES_H_

#include <string>
#include <vector>

#include "tests/lint/source_tree.h"

namespace synod::lint {

// Returns one message per cycle found, with a sample #include for each edge of the cycle:
//   include cycle: common/a -> common/b -> common/a
//     common/a/x.cc:3: includes common/b/y.h
//     common/b/y.h:5: includes common/a/x.h
// If cycles overlap, some of them may be omitted, but at least one is always reported. Headers that
// are not in `tree` are ignored.
std::vector<std::string> IncludeCycles(const SourceTree& tree);

}  // namespace synod::lint

#endif  // SYNOD_TESTS_LINT_INCLUDE_CYCLES_H_
