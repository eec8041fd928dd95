// The file that says whose acceptor log a directory holds. Text, for people; written once.
#ifndef SYNOD_SERVICES_STORAGE_LOG_IDENTITY_H_
#define SYNOD_SERVICES_STORAGE_LOG_IDENTITY_H_

#include <cstdint>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "common/base/ids.h"
#include "services/storage/env.h"

namespace synod::storage {

// Of the directory: which files there are and what they hold, commands included. It is looked at
// before anything is touched, so it rises whenever an older program would misread something.
inline constexpr uint32_t kLogFormat = 6;

struct LogIdentity {
  ClusterId cluster;
  NodeId node;

  friend bool operator==(const LogIdentity&, const LogIdentity&) = default;
};

// Writes the identity durably and in one step: the new one is there whole, or what was there
// before.
absl::Status WriteIdentity(Env* env, const std::string& dir, const LogIdentity& identity);

// Whose directory it is. NotFound when it has no identity; FailedPrecondition when it has another
// format; DataLoss when the file is damaged.
absl::StatusOr<LogIdentity> ReadIdentity(Env* env, const std::string& dir);

// OK when the directory is `expected`'s. Otherwise as ReadIdentity, and FailedPrecondition when it
// is another cluster's or node's.
absl::Status CheckIdentity(Env* env, const std::string& dir, const LogIdentity& expected);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_LOG_IDENTITY_H_
