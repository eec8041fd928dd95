// Format version check. All data that is persisted or sent to another node carries a format
// version, so that a program can reject data that it cannot read.
#ifndef SYNOD_COMMON_BASE_FORMAT_H_
#define SYNOD_COMMON_BASE_FORMAT_H_

#include <cstdint>

#include "absl/status/status.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/string_view.h"

namespace synod {

// Returns OK if the versions are equal. Otherwise returns FailedPrecondition with a message that
// includes `description`, both versions, and whether a newer or an older release is needed.
inline absl::Status CheckFormat(absl::string_view description, uint64_t found_version,
                                uint64_t supported_version) {
  if (found_version == supported_version) return absl::OkStatus();
  return absl::FailedPreconditionError(absl::StrCat(
      description, ": unsupported format version ", found_version, " (expected ", supported_version,
      "); use the ", found_version > supported_version ? "newer" : "older",
      " release that wrote it"));
}

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_FORMAT_H_
