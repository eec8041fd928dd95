#include "common/etcd/errors.h"

#include <algorithm>
#include <cstddef>
#include <iterator>

namespace synod::etcd {
namespace {

using Code = absl::StatusCode;

struct WireError {
  Error error;
  Code code;
  absl::string_view message;
};

// In the order of the enum.
constexpr WireError kWireErrors[] = {
    {Error::kEmptyKey, Code::kInvalidArgument, "etcdserver: key is not provided"},
    {Error::kKeyNotFound, Code::kInvalidArgument, "etcdserver: key not found"},
    {Error::kValueProvided, Code::kInvalidArgument, "etcdserver: value is provided"},
    {Error::kLeaseProvided, Code::kInvalidArgument, "etcdserver: lease is provided"},
    {Error::kTooManyOps, Code::kInvalidArgument, "etcdserver: too many operations in txn request"},
    {Error::kDuplicateKey, Code::kInvalidArgument,
     "etcdserver: duplicate key given in txn request"},
    {Error::kUnknownCompare, Code::kInvalidArgument,
     "etcdserver: unknown compare result or target in txn request"},
    {Error::kInvalidSortOption, Code::kInvalidArgument, "etcdserver: invalid sort option"},
    {Error::kCompacted, Code::kOutOfRange,
     "etcdserver: mvcc: required revision has been compacted"},
    {Error::kFutureRevision, Code::kOutOfRange,
     "etcdserver: mvcc: required revision is a future revision"},
    {Error::kNoSpace, Code::kResourceExhausted, "etcdserver: mvcc: database space exceeded"},
    {Error::kLeaseNotFound, Code::kNotFound, "etcdserver: requested lease not found"},
    {Error::kLeaseExists, Code::kFailedPrecondition, "etcdserver: lease already exists"},
    {Error::kLeaseTtlTooLarge, Code::kOutOfRange, "etcdserver: too large lease TTL"},
    {Error::kWatchCanceled, Code::kCancelled, "etcdserver: watch canceled"},
    {Error::kEmptyWatchRange, Code::kUnknown, "mvcc: watcher range is empty"},
    {Error::kDuplicateWatchId, Code::kUnknown,
     "mvcc: duplicate watch ID provided on the WatchStream"},
    {Error::kSessionExpired, Code::kUnknown, "mutex: session is expired"},
    {Error::kElectionNotLeader, Code::kUnknown, "election: not leader"},
    {Error::kElectionNoLeader, Code::kUnknown, "election: no leader"},
    {Error::kMissingLeaderKey, Code::kUnknown, "\"leader\" field must be provided"},
    {Error::kAuthNotEnabled, Code::kFailedPrecondition,
     "etcdserver: authentication is not enabled"},
    {Error::kAuthFailed, Code::kInvalidArgument,
     "etcdserver: authentication failed, invalid user ID or password"},
    {Error::kInvalidAuthToken, Code::kUnauthenticated, "etcdserver: invalid auth token"},
    {Error::kAuthOldRevision, Code::kInvalidArgument, "etcdserver: revision of auth store is old"},
    {Error::kVerifyOnlyKey, Code::kUnknown, "auth: token signing attempted with verify-only key"},
    {Error::kUserHasNoPassword, Code::kUnknown,
     "auth: authentication failed, password was given for no password user"},
    {Error::kPermissionDenied, Code::kPermissionDenied, "etcdserver: permission denied"},
    {Error::kRootUserNotFound, Code::kFailedPrecondition, "etcdserver: root user does not exist"},
    {Error::kRootRoleNotGranted, Code::kFailedPrecondition,
     "etcdserver: root user does not have root role"},
    {Error::kUserExists, Code::kFailedPrecondition, "etcdserver: user name already exists"},
    {Error::kUserEmpty, Code::kInvalidArgument, "etcdserver: user name is empty"},
    {Error::kUserNotFound, Code::kFailedPrecondition, "etcdserver: user name not found"},
    {Error::kRoleExists, Code::kFailedPrecondition, "etcdserver: role name already exists"},
    {Error::kRoleEmpty, Code::kInvalidArgument, "etcdserver: role name is empty"},
    {Error::kRoleNotFound, Code::kFailedPrecondition, "etcdserver: role name not found"},
    {Error::kRoleNotGranted, Code::kFailedPrecondition,
     "etcdserver: role is not granted to the user"},
    {Error::kPermissionNotGiven, Code::kInvalidArgument, "etcdserver: permission not given"},
    {Error::kPermissionNotGranted, Code::kFailedPrecondition,
     "etcdserver: permission is not granted to the role"},
    {Error::kInvalidAuthManagement, Code::kInvalidArgument, "etcdserver: invalid auth management"},
    {Error::kMemberNotFound, Code::kNotFound, "etcdserver: member not found"},
    {Error::kMemberBadUrls, Code::kInvalidArgument, "etcdserver: given member URLs are invalid"},
    {Error::kPeerUrlExists, Code::kFailedPrecondition, "etcdserver: Peer URLs already exists"},
    {Error::kMemberNotLearner, Code::kFailedPrecondition,
     "etcdserver: can only promote a learner member"},
    {Error::kLearnerNotReady, Code::kFailedPrecondition,
     "etcdserver: can only promote a learner member which is in sync with leader"},
    {Error::kTooManyLearners, Code::kFailedPrecondition,
     "etcdserver: too many learner members in cluster"},
    {Error::kNotEnoughStarted, Code::kUnknown,
     "etcdserver: re-configuration failed due to not enough started members"},
    {Error::kUnhealthy, Code::kUnavailable, "etcdserver: unhealthy cluster"},
    {Error::kNotLeader, Code::kFailedPrecondition, "etcdserver: not leader"},
    {Error::kBadLeaderTransferee, Code::kFailedPrecondition, "etcdserver: bad leader transferee"},
    {Error::kUnknownAlarm, Code::kInvalidArgument, "etcdserver: unknown alarm action or type"},
    {Error::kUnknownMethod, Code::kUnknown, "etcdserver: unknown method"},
    {Error::kBadDowngradeFormat, Code::kInvalidArgument,
     "etcdserver: wrong downgrade target version format"},
    {Error::kBadDowngradeTarget, Code::kInvalidArgument,
     "etcdserver: invalid downgrade target version"},
    {Error::kInvalidClientApiVersion, Code::kInvalidArgument,
     "etcdserver: invalid client api version"},
    {Error::kRequestTooLarge, Code::kInvalidArgument, "etcdserver: request is too large"},
    {Error::kTooManyRequests, Code::kResourceExhausted, "etcdserver: too many requests"},
    {Error::kCancelled, Code::kCancelled, "etcdserver: request canceled"},
    {Error::kNoLeader, Code::kUnavailable, "etcdserver: no leader"},
    {Error::kLeaderChanged, Code::kUnavailable, "etcdserver: leader changed"},
    {Error::kStopped, Code::kUnavailable, "etcdserver: server stopped"},
    {Error::kCorrupt, Code::kDataLoss, "etcdserver: corrupt cluster"},
    {Error::kTimeout, Code::kUnavailable, "etcdserver: request timed out"},
    {Error::kTimeoutLeaderFailed, Code::kUnavailable,
     "etcdserver: request timed out, possibly due to previous leader failure"},
    {Error::kTimeoutDueToConnectionLost, Code::kUnavailable,
     "etcdserver: request timed out, possibly due to connection lost"},
    {Error::kTimeoutNotApplied, Code::kUnavailable,
     "etcdserver: request timed out, waiting for the applied index took too long"},
};

constexpr bool IsIndexedByError() {
  for (size_t i = 0; i < std::size(kWireErrors); ++i) {
    if (static_cast<size_t>(kWireErrors[i].error) != i) return false;
  }
  return std::size(kWireErrors) == static_cast<size_t>(Error::kTimeoutNotApplied) + 1;
}
static_assert(IsIndexedByError());

}  // namespace

absl::Status ToStatus(Error error) {
  return {kWireErrors[static_cast<size_t>(error)].code, MessageOf(error)};
}

absl::string_view MessageOf(Error error) {
  return kWireErrors[static_cast<size_t>(error)].message;
}

std::optional<Error> ErrorOf(const absl::Status& status) {
  const auto* const found = std::ranges::find(kWireErrors, status.message(), &WireError::message);
  return found == std::end(kWireErrors) ? std::nullopt : std::optional(found->error);
}

}  // namespace synod::etcd
