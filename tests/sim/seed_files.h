// Checks and updates the files of recorded seeds. A change to the protocol or the simulator changes
// what a seed does, so each file also states what its seeds must achieve.
//
// The functions print their findings and return an exit code (exit_codes.h). They may fork, so the
// caller must be single-threaded.
#ifndef SYNOD_TESTS_SIM_SEED_FILES_H_
#define SYNOD_TESTS_SIM_SEED_FILES_H_

#include <ostream>
#include <string>

namespace synod::sim {

struct SeedFileOptions {
  bool update = false;      // Replaces the outdated seeds in the file and keeps the others.
  int search_limit = 5000;  // The search for a replacement tries the seeds from 1 to this one.
};

// The file has a line "SEED BUG RULE" for every bug in node/bug.h. Checks that the bug makes the
// run violate that rule. A crash or a violation of another rule does not count. An outdated seed is
// not an error if the search finds a replacement.
int CheckBugSeeds(const std::string& path, const SeedFileOptions& options, std::ostream& out);

// The file has a line "SEED NAME" for every coverage point in world/coverage.h. Checks that the run
// passes and reaches that point. An outdated or missing seed is an error unless it is updated.
int CheckRegressionSeeds(const std::string& path, const SeedFileOptions& options,
                         std::ostream& out);

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_SEED_FILES_H_
