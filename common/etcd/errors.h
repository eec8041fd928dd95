// The errors of etcd's protocol, for servers and clients alike.
//
// Most of them share a status code and differ only in their message, which etcd's clients compare
// for equality. This file is the only place that knows those messages. All other code creates an
// error with ToStatus(), and recognizes one with ErrorOf().
//
// Source: etcd's api/v3rpc/rpctypes/error.go.
// Thread safety: all functions are stateless.
#ifndef SYNOD_COMMON_ETCD_ERRORS_H_
#define SYNOD_COMMON_ETCD_ERRORS_H_

#include <cstdint>
#include <optional>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"

namespace synod::etcd {

enum class Error : uint8_t {
  // Keys and transactions.
  kEmptyKey,
  kKeyNotFound,
  kValueProvided,
  kLeaseProvided,
  kTooManyOps,
  kDuplicateKey,
  kUnknownCompare,
  kInvalidSortOption,
  kCompacted,
  kFutureRevision,
  kNoSpace,

  // Leases and watches.
  kLeaseNotFound,
  kLeaseExists,
  kLeaseTtlTooLarge,
  kWatchCanceled,
  kEmptyWatchRange,
  kDuplicateWatchId,

  // Locks and elections.
  kSessionExpired,
  kElectionNotLeader,
  kElectionNoLeader,
  kMissingLeaderKey,

  // Users and roles.
  kAuthNotEnabled,
  kAuthFailed,
  kInvalidAuthToken,
  kAuthOldRevision,
  kVerifyOnlyKey,
  kUserHasNoPassword,
  kPermissionDenied,
  kRootUserNotFound,
  kRootRoleNotGranted,
  kUserExists,
  kUserEmpty,
  kUserNotFound,
  kRoleExists,
  kRoleEmpty,
  kRoleNotFound,
  kRoleNotGranted,
  kPermissionNotGiven,
  kPermissionNotGranted,
  kInvalidAuthManagement,

  // Members and maintenance.
  kMemberNotFound,
  kMemberBadUrls,
  kPeerUrlExists,
  kMemberNotLearner,
  kLearnerNotReady,
  kTooManyLearners,
  kNotEnoughStarted,
  kUnhealthy,
  kNotLeader,
  kBadLeaderTransferee,
  kUnknownAlarm,
  kUnknownMethod,
  kBadDowngradeFormat,
  kBadDowngradeTarget,

  // Any request.
  kInvalidClientApiVersion,
  kRequestTooLarge,
  kTooManyRequests,
  kCancelled,
  kNoLeader,
  kLeaderChanged,
  kStopped,
  kCorrupt,
  kTimeout,
  kTimeoutLeaderFailed,
  kTimeoutDueToConnectionLost,
  kTimeoutNotApplied,
};

absl::Status ToStatus(Error error);
// Returns the message alone, for the places in which the protocol has no status code.
absl::string_view MessageOf(Error error);

// Returns the error that `status` stands for, or nullopt if it is none of etcd's. Ignores the
// status code, because the Lock and Election services replace it with UNKNOWN.
std::optional<Error> ErrorOf(const absl::Status& status);

}  // namespace synod::etcd

#endif  // SYNOD_COMMON_ETCD_ERRORS_H_
