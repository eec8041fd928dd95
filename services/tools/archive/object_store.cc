#include "services/tools/archive/object_store.h"

#include <algorithm>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "common/base/local_path.h"
#include "common/base/status_macros.h"
#include "services/tools/archive/directory_store.h"
#include "services/tools/archive/s3_store.h"

namespace synod::archive {

absl::StatusOr<std::unique_ptr<ObjectStore>> OpenObjectStore(const std::string& location,
                                                             const S3Options& options) {
  if (absl::StartsWith(location, kS3Scheme)) {
    ASSIGN_OR_RETURN(S3Config config, ResolveS3Config(location, options));
    // A transient failure is left to the retries of the first request.
    const absl::Status status = config.credentials->Get().status();
    if (!absl::IsUnavailable(status)) RETURN_IF_ERROR(status);
    return NewS3Store(std::move(config));
  }
  if (location.empty() || !CheckLocalPath(location).ok()) {
    return absl::InvalidArgumentError("the archive must be a directory or s3://BUCKET/PREFIX");
  }
  return NewDirectoryStore(location);
}

absl::Status ValidateObject(absl::string_view name, size_t bytes) {
  const auto is_allowed = [](char c) {
    return absl::ascii_isalnum(c) || absl::StrContains("-_.", c);
  };
  for (const absl::string_view segment : absl::StrSplit(name, '/')) {
    if (segment.empty() || segment.front() == '.' || !std::ranges::all_of(segment, is_allowed)) {
      return absl::InvalidArgumentError("invalid object name: " + absl::CHexEscape(name));
    }
  }
  if (bytes <= kMaxObjectBytes) return absl::OkStatus();
  return absl::InvalidArgumentError(
      absl::StrCat("object ", name, " has ", bytes, " bytes; the limit is ", kMaxObjectBytes));
}

}  // namespace synod::archive
