// Distinguishes local paths from URLs. The file system accepts "s3://bucket/x" as a relative path,
// so without this check, data that is meant for another machine would silently stay on this one.
#ifndef SYNOD_COMMON_BASE_LOCAL_PATH_H_
#define SYNOD_COMMON_BASE_LOCAL_PATH_H_

#include "absl/status/status.h"
#include "absl/strings/match.h"
#include "absl/strings/string_view.h"

namespace synod {

// Returns InvalidArgument if `path` is a URL, a mistyped one such as "s3:/bucket" or "gs:bucket",
// or has the form "host:path". A local file with such a name can be written as "./s3:/bucket". The
// message names neither `path` nor its flag.
inline absl::Status CheckLocalPath(absl::string_view path) {
  const size_t colon = path.substr(0, path.find('/')).find(':');
  // A digit follows the colon in a time of day and in an address, which are common in file names.
  const bool has_scheme_or_host =
      colon != absl::string_view::npos && path.find_first_of("0123456789", colon) != colon + 1;
  if (has_scheme_or_host || absl::StrContains(path, "://") ||
      absl::StartsWithIgnoreCase(path, "s3:")) {
    return absl::InvalidArgumentError("must be a local path, not a URL");
  }
  return absl::OkStatus();
}

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_LOCAL_PATH_H_
