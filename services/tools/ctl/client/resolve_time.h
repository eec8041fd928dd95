// Translates a time into a revision of the live store, and reports the uncertainty of either.
//
// Thread safety: thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_CTL_CLIENT_RESOLVE_TIME_H_
#define SYNOD_SERVICES_TOOLS_CTL_CLIENT_RESOLVE_TIME_H_

#include <cstdint>
#include <string>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "services/tools/ctl/client/session.h"
#include "services/tools/ctl/output/json.h"

namespace synod::ctl {

struct ResolvedTime {
  int64_t revision = 0;  // Includes no write to the prefix after the requested time.
  absl::Time time;       // `revision` includes all earlier writes to the prefix.
  // If not 0, writes after `revision` and through this revision may precede the requested time.
  int64_t uncertain_revision = 0;
};

// Returns the revision that the keys with `prefix` had at `time`. An empty prefix selects all keys.
// Returns OutOfRange if `time` precedes the retained history, and InvalidArgument if it is in the
// future. All errors are suitable for Session::Fail().
absl::StatusOr<ResolvedTime> ResolveTime(const Session& session, const std::string& prefix,
                                         absl::Time time);

// Prints a warning and adds it to `result` if `resolved` may lack writes from before `requested`.
// The warning recommends `revision_flag`.
void WarnIfTimeIsUncertain(const ResolvedTime& resolved, absl::Time requested,
                           absl::string_view revision_flag, ResultPrinter& result);

// Returns FailedPrecondition if the uncertainty exceeds the few seconds that any busy prefix has.
// The error recommends --rev.
absl::Status CheckTimeUncertainty(const ResolvedTime& resolved, absl::Time requested);

// Returns whether the order of the shards' writes around `revision` is unknown (see
// archive::SharedRevision). Needs the root role and all shards.
absl::StatusOr<bool> IsRevisionUnordered(const Session& session, int64_t revision);

// Prints a warning about such a revision that ends with `advice`, and adds it to `result`.
void WarnOfUnorderedRevision(int64_t revision, absl::string_view advice, ResultPrinter& result);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_CLIENT_RESOLVE_TIME_H_
