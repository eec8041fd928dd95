#include "common/config/reload.h"

#include <algorithm>
#include <iterator>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"

namespace synod {

absl::Status CheckReload(const ConfigSnapshot& running, const ConfigSnapshot& next,
                         absl::FunctionRef<bool(const std::string& key)> is_reloadable) {
  std::vector<std::string> problems;

  std::map<std::string, std::string> changes;
  std::ranges::set_symmetric_difference(running.values, next.values,
                                        std::inserter(changes, changes.end()));
  std::vector<std::string> fixed_flags;
  for (const auto& [key, value] : changes) {
    if (!is_reloadable(key)) fixed_flags.push_back("--" + key);
  }
  if (!fixed_flags.empty()) {
    problems.push_back(
        absl::StrCat("changing ", absl::StrJoin(fixed_flags, ", "), " requires a restart"));
  }

  // Only an edit is rejected. A file may always have held a default that a flag replaces.
  for (const auto& [key, overridden] : next.overridden_keys) {
    const auto before = running.overridden_keys.find(key);
    if (before != running.overridden_keys.end() && before->second == overridden) continue;
    problems.push_back(absl::StrCat("the key \"", key, "\" has changed, but ", overridden.source,
                                    " overrides it, so remove one of them"));
  }

  if (problems.empty()) return absl::OkStatus();
  return absl::FailedPreconditionError(absl::StrJoin(problems, "; "));
}

}  // namespace synod
