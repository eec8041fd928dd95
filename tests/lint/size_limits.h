// Checks the size limits for directories and files (see CONTRIBUTING.md).
//
// All functions are thread-safe.
#ifndef SYNOD_TESTS_LINT_SIZE_LIMITS_H_
#define SYNOD_TESTS_LINT_SIZE_LIMITS_H_

#include <string>
#include <vector>

#include "tests/lint/source_tree.h"

namespace synod::lint {

// Returns one message, in path order, for each directory that directly contains more than 40 files.
// Example:
//   common/base: 41 files (limit 40); split the directory by responsibility
std::vector<std::string> OversizedDirectories(const SourceTree& tree);

// Returns one message, in path order, for each .h or .cc file with more than 800 lines. Example:
//   common/base/random.cc: 801 lines (limit 800); split the file by responsibility
std::vector<std::string> OversizedFiles(const SourceTree& tree);

}  // namespace synod::lint

#endif  // SYNOD_TESTS_LINT_SIZE_LIMITS_H_
