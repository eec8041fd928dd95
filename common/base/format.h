// Whatever is written for a later start, or for another node, says in which format; this is how a
// program refuses one that it does not read.
#ifndef SYNOD_COMMON_BASE_FORMAT_H_
#define SYNOD_COMMON_BASE_FORMAT_H_

#include <cstdint>

#include "absl/status/status.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/string_view.h"

namespace synod {

// OK when `what` has the format `known`. Otherwise FailedPrecondition: it names both, and which
// program to start.
inline absl::Status CheckFormat(absl::string_view what, uint64_t found, uint64_t supported) {
  if (found == supported) return absl::OkStatus();
  return absl::FailedPreconditionError(
      absl::StrCat(what, ": unsupported format version ", found, " (expected ", supported,
                   "); use the ", found > supported ? "newer" : "older", " release that wrote it"));
}

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_FORMAT_H_
