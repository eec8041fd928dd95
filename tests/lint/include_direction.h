// Checks the #include lines of the sources against the layering rules.
//
// Most layering violations already cause a link error, because each directory is a separate build
// target. This check also catches header-only dependencies, as well as third-party libraries used
// in the wrong place (such as RocksDB outside storage/). Finally, it forbids deterministic code
// from including the headers for clocks, threads and files.
#ifndef SYNOD_TESTS_LINT_INCLUDE_DIRECTION_H_
#define SYNOD_TESTS_LINT_INCLUDE_DIRECTION_H_

#include <string>
#include <vector>

#include "tests/lint/source_tree.h"

namespace synod::lint {

// Returns one message per forbidden include, sorted by path. Example:
//   services/paxos/replica.cc:12: services/paxos must not include services/store/kv/store.h (...)
// Also returns one message for each file whose directory has no rule.
std::vector<std::string> ForbiddenIncludes(const SourceTree& tree);

}  // namespace synod::lint

#endif  // SYNOD_TESTS_LINT_INCLUDE_DIRECTION_H_
