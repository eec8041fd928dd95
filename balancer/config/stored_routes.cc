#include "balancer/config/stored_routes.h"

#include "absl/strings/str_cat.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/config/config_file.h"

namespace synod::balancer {

absl::StatusOr<StoredRoutesFile> ParseStoredRoutesFile(absl::string_view text) {
  ASSIGN_OR_RETURN(const ConfigFile file, ParseConfigFile(text, {"pools", "routes"}));
  StoredRoutesFile stored;
  for (const ConfigFile::Entry& entry : file.entries) {
    if (entry.key != "pools" && entry.key != "routes") {
      return absl::InvalidArgumentError(
          absl::StrCat("the key ", QuoteValue(entry.key),
                       " cannot be stored; allowed: pools, routes; other keys belong in each "
                       "balancer's own configuration"));
    }
    (entry.key == "pools" ? stored.pools : stored.routes) = entry.value;
  }

  // An empty file is more often the result of a failed command than of a decision.
  if (stored.pools.empty())
    return absl::InvalidArgumentError("the file has no pools; to remove all, write \"pools: {}\"");
  return stored;
}

}  // namespace synod::balancer
