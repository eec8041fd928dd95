// Converts the data directory of a stopped member of release 1.1.0. See "Directories of 1.1.0" in
// docs/internals/storage.md.
//
// The result is the same member of the same cluster. It keeps its promises and votes, so the
// members of a cluster are converted independently of each other.
//
// Thread safety: stateless.
#ifndef SYNOD_SERVICES_TOOLS_CONVERSION_CONVERT_H_
#define SYNOD_SERVICES_TOOLS_CONVERSION_CONVERT_H_

#include <cstdint>
#include <string>

#include "absl/status/statusor.h"
#include "common/base/ids.h"

namespace synod::conversion {

struct Report {
  ClusterId cluster;
  NodeId member;
  int64_t revision = 0;      // Revision of the state before the node applies the log.
  int64_t logged_slots = 0;  // The slots in the log that the state does not include.
};

// Writes the converted member to `new_dir`, which must be empty or missing. Never modifies
// `old_dir`. After an error, `new_dir` holds no member.
//
// Returns FailedPrecondition if either directory is in use, or if release 1.1.0 must run on
// `old_dir` once more. The message then says what to do.
absl::StatusOr<Report> ConvertDataDir(const std::string& old_dir, const std::string& new_dir);

}  // namespace synod::conversion

#endif  // SYNOD_SERVICES_TOOLS_CONVERSION_CONVERT_H_
