// The errors for a directory on which release 1.1.0 must run once more before it can be converted.
#ifndef SYNOD_SERVICES_TOOLS_CONVERSION_ERRORS_H_
#define SYNOD_SERVICES_TOOLS_CONVERSION_ERRORS_H_

#include "absl/status/status.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/string_view.h"

namespace synod::conversion {

inline absl::Status NotFinalizedError() {
  return absl::FailedPreconditionError(
      "the data is below cluster version 6; run all members with release 1.1.0, finalize the "
      "upgrade with 'synodctl cluster-version finalize', and then convert again");
}

inline absl::Status NeedsCleanStopError(absl::string_view reason) {
  return absl::FailedPreconditionError(
      absl::StrCat(reason,
                   "; start the cluster with release 1.1.0 and without clients, wait until "
                   "'synodctl doctor' reports no problem, stop every member with SIGTERM, and "
                   "then convert all members again"));
}

}  // namespace synod::conversion

#endif  // SYNOD_SERVICES_TOOLS_CONVERSION_ERRORS_H_
