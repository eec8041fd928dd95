#include "common/base/version.h"

#include "absl/strings/str_cat.h"

namespace synod {

const char* BuildRelease() {
  return SYNOD_RELEASE;
}

// synod::commit overrides this definition. Keeping the commit out of this library means that a new
// commit relinks only the programs, and none of the tests.
[[gnu::weak]] const char* BuildCommit() {
  return "unknown";
}

std::string BuildDescription() {
  return absl::StrCat(BuildRelease(), " (commit ", BuildCommit(), ")");
}

}  // namespace synod
