// Checks the size limits for directories and files (see CONTRIBUTING.md).
//
// All functions are thread-safe.
#ifndef SYNOD_TESTS_LINT_SIZE_LIMITS_H_
#define SYNOD_TESTS_LINT_SIZE_LIMITS_H_

#include <string>
#include <vector>

#include "tests/lint/source_tree.h"

namespace synod::lint {

// Returns one message, in path order, for each directory that directly contains more than 22 files.
// services/paxos is exempt because it covers a single topic. Example:
//   common/base: 23 files (limit 22); split the directory by topic
std::vector<std::string> OversizedDirectories(const SourceTree& tree);

// Returns one message, in path order, for each .h or .cc file with more than 400 lines. Example:
//   common/base/random.cc: 401 lines (limit 400); split the file by topic
std::vector<std::string> OversizedFiles(const SourceTree& tree);

}  // namespace synod::lint

#endif  // SYNOD_TESTS_LINT_SIZE_LIMITS_H_
