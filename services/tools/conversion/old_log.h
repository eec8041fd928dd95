// Converts the acceptor log of release 1.1.0. Its files have today's layout, but its values differ.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_CONVERSION_OLD_LOG_H_
#define SYNOD_SERVICES_TOOLS_CONVERSION_OLD_LOG_H_

#include <cstdint>
#include <string>

#include "absl/status/statusor.h"
#include "services/storage/log/identity.h"
#include "services/tools/conversion/old_state.h"

namespace synod::conversion {

// Returns the identity of the log in `dir`, or an error unless release 1.1.0 has written the log.
absl::StatusOr<storage::LogIdentity> ReadOldIdentity(const std::string& dir);

// Creates a log in `new_dir` that has the promise of the log in `old_dir`, and its slots after
// `state`. Returns the number of these slots. Opening a log writes to it, so a copy is made in
// `scratch_dir`. Returns an error of errors.h if a vote is missing or cannot be converted.
absl::StatusOr<int64_t> ConvertLog(const std::string& old_dir, const std::string& scratch_dir,
                                   const std::string& new_dir, const ConvertedState& state);

}  // namespace synod::conversion

#endif  // SYNOD_SERVICES_TOOLS_CONVERSION_OLD_LOG_H_
