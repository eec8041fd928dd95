// The identity file records which cluster and node an acceptor log directory belongs to. The file
// is human-readable text and never changes. A second file holds a copy.
#ifndef SYNOD_SERVICES_STORAGE_LOG_IDENTITY_H_
#define SYNOD_SERVICES_STORAGE_LOG_IDENTITY_H_

#include <cstdint>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "common/base/ids.h"
#include "services/storage/env.h"

namespace synod::storage {

// Format version of the directory. It covers the set of files, their layout and the encoding of the
// stored commands. The version is checked before any file is modified. Increment it whenever an
// older release would misread the data.
inline constexpr uint32_t kLogFormatVersion = 7;
inline constexpr uint32_t kLastLogFormatOfRelease1 = 6;

// The manifest and every record descriptor (see docs/internals/storage.md) have a field for a Paxos
// group number. Synod runs a single Paxos group, so this is the only valid number.
inline constexpr uint64_t kStoredGroupNumber = 1;

struct LogIdentity {
  ClusterId cluster;
  NodeId node;

  friend bool operator==(const LogIdentity&, const LogIdentity&) = default;
};

// Writes the identity atomically and durably.
absl::Status WriteIdentity(Env* env, const std::string& dir, const LogIdentity& identity);

// Returns the identity of the directory. The copy replaces a missing identity file only if the
// remainder of the log exists. Returns NotFound if there is no identity, FailedPrecondition if the
// file has a version other than `format`, and DataLoss if both the file and its copy are corrupt.
// After any other error, the identity is unknown.
absl::StatusOr<LogIdentity> ReadIdentity(Env* env, const std::string& dir,
                                         uint32_t format = kLogFormatVersion);

// Returns OK if the directory belongs to `expected`, and FailedPrecondition if it belongs to
// another cluster or node. Other errors are the same as for ReadIdentity().
absl::Status CheckIdentity(Env* env, const std::string& dir, const LogIdentity& expected);

// Rewrites the identity file and its copy unless they are intact. CheckIdentity() must have
// succeeded. Returns what was wrong with them, or an empty string. A missing copy is not damage.
absl::StatusOr<std::string> RepairIdentity(Env* env, const std::string& dir,
                                           const LogIdentity& identity);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_LOG_IDENTITY_H_
