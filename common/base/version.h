// Identifies the running build. These values are for operators. Compatibility between members must
// never depend on them.
//
// Thread safety: all functions are thread-safe.
#ifndef SYNOD_COMMON_BASE_VERSION_H_
#define SYNOD_COMMON_BASE_VERSION_H_

#include <string>

namespace synod {

// Returns the release number, such as "0.2.0".
const char* BuildRelease();

// Returns the first 12 digits of the commit that the program was built from, followed by "-dirty"
// if tracked files had uncommitted changes. Returns "unknown" if the build could not determine the
// commit (see cmake/commit.sh), and in programs that do not link synod::commit, such as tests.
const char* BuildCommit();

// Returns the release and the commit, such as "0.2.0 (commit 3f2a9c81d07e)".
std::string BuildDescription();

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_VERSION_H_
