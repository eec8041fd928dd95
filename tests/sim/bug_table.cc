#include "tests/sim/bug_table.h"

#include <optional>

#include "tests/sim/node/bug.h"
#include "tests/sim/shrink.h"

namespace synod::sim {
namespace {

bool PrintFirstFailingSeed(const BugInfo& info, uint64_t last_seed, std::ostream& out) {
  for (uint64_t seed = 1; seed <= last_seed; ++seed) {
    if (RunInSubprocess({seed, info.bug, std::nullopt}).empty()) continue;  // The run passed.
    out << info.name << " " << seed << std::endl;
    return true;
  }
  out << info.name << " never" << std::endl;
  return false;
}

}  // namespace

bool PrintBugTable(uint64_t last_seed, std::ostream& out) {
  bool all_caught = true;
  for (const BugInfo& info : Bugs()) all_caught &= PrintFirstFailingSeed(info, last_seed, out);
  return all_caught;
}

}  // namespace synod::sim
