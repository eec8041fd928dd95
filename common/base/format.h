// Format version check. All data that is persisted or sent to another node carries a format
// version, so that a program can reject data that it cannot read.
#ifndef SYNOD_COMMON_BASE_FORMAT_H_
#define SYNOD_COMMON_BASE_FORMAT_H_

#include <cstdint>

#include "absl/status/status.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/string_view.h"

namespace synod {

// Returns OK if `found` equals `supported`. Otherwise returns FailedPrecondition with a message
// that names `what`, both versions, and the release to use.
inline absl::Status CheckFormat(absl::string_view what, uint64_t found, uint64_t supported) {
  if (found == supported) return absl::OkStatus();
  return absl::FailedPreconditionError(
      absl::StrCat(what, ": unsupported format version ", found, " (expected ", supported,
                   "); use the ", found > supported ? "newer" : "older", " release that wrote it"));
}

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_FORMAT_H_
