#include "services/api/wire/error_table.h"

#include <utility>

#include "absl/strings/cord.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "common/grpc/outcome.h"
#include "services/api/wire/placement_error.h"

namespace synod::api {
namespace {

using enum absl::StatusCode;
using rpc::Reason;

// These two functions attach an outcome (see rpc::WithOutcome()) to an error. The outcome says why
// the request failed and whether it may have been executed. An explicit outcome is needed where the
// status code alone would be misleading.
absl::Status NotExecuted(Reason reason, absl::Status status) {
  return rpc::WithOutcome(std::move(status), reason, rpc::Execution::kNotExecuted);
}
absl::Status MaybeExecuted(Reason reason, absl::Status status) {
  return rpc::WithOutcome(std::move(status), reason, rpc::Execution::kUnknown);
}

// Shortens a long key. The server truncates long messages, which would drop the text after the key.
std::string QuoteDamagedKey(absl::string_view key) {
  constexpr size_t kMaxNamedKeyBytes = 512;
  return absl::StrCat("\"", absl::CHexEscape(key.substr(0, kMaxNamedKeyBytes)),
                      key.size() > kMaxNamedKeyBytes ? "...\"" : "\"");
}

absl::Status UnreadableResponseError(absl::string_view lost_key) {
  return {kUnknown,
          absl::StrCat("synod: write was applied, but its response needs the damaged value of key ",
                       QuoteDamagedKey(lost_key))};
}

absl::Status ResultToStatus(const kv::Result& result) {
  if (result.error == kv::Error::kResponseUnreadable)
    return UnreadableResponseError(result.lost_key);
  if (result.placement == nullptr) return ToStatus(result.error);
  kv::Placement placement = *result.placement;
  // A retry receives the rejection that its session has stored, even if this shard serves the keys
  // by now. Reporting the keys as frozen makes the balancer repeat the write in this shard.
  if (placement.is_local()) placement.kind = kv::Placement::Kind::kFrozen;
  return PlacementError(placement);
}

// Converts auth errors. Any other error is reported as corruption.
absl::Status AuthErrorToStatus(kv::Error error) {
  switch (error) {
    case kv::Error::kRootUserNotFound:
      return ToStatus(etcd::Error::kRootUserNotFound);
    case kv::Error::kRootRoleNotGranted:
      return ToStatus(etcd::Error::kRootRoleNotGranted);
    case kv::Error::kUserExists:
      return ToStatus(etcd::Error::kUserExists);
    case kv::Error::kUserEmpty:
      return ToStatus(etcd::Error::kUserEmpty);
    case kv::Error::kUserNotFound:
      return ToStatus(etcd::Error::kUserNotFound);
    case kv::Error::kRoleExists:
      return ToStatus(etcd::Error::kRoleExists);
    case kv::Error::kRoleEmpty:
      return ToStatus(etcd::Error::kRoleEmpty);
    case kv::Error::kRoleNotFound:
      return ToStatus(etcd::Error::kRoleNotFound);
    case kv::Error::kRoleNotGranted:
      return ToStatus(etcd::Error::kRoleNotGranted);
    case kv::Error::kPermissionNotGranted:
      return ToStatus(etcd::Error::kPermissionNotGranted);
    case kv::Error::kInvalidAuthManagement:
      return ToStatus(etcd::Error::kInvalidAuthManagement);
    case kv::Error::kPermissionDenied:
      return ToStatus(etcd::Error::kPermissionDenied);
    case kv::Error::kAuthOldRevision:
      return ToStatus(etcd::Error::kAuthOldRevision);
    case kv::Error::kAuthStoreTooLarge:
      return {kResourceExhausted,
              "synod: users and roles would exceed --max-auth-bytes; delete unused users or roles"};
    default:
      return ToStatus(etcd::Error::kCorrupt);
  }
}

}  // namespace

absl::Status ToStatus(kv::Error error) {
  switch (error) {
    case kv::Error::kNone:
      return absl::OkStatus();
    case kv::Error::kEmptyKey:
      return ToStatus(etcd::Error::kEmptyKey);
    case kv::Error::kKeyNotFound:
      return ToStatus(etcd::Error::kKeyNotFound);
    case kv::Error::kValueProvided:
      return ToStatus(etcd::Error::kValueProvided);
    case kv::Error::kLeaseProvided:
      return ToStatus(etcd::Error::kLeaseProvided);
    case kv::Error::kTooManyOps:
      return ToStatus(etcd::Error::kTooManyOps);
    case kv::Error::kDuplicateKey:
      return ToStatus(etcd::Error::kDuplicateKey);
    case kv::Error::kInvalidSortOption:
      return ToStatus(etcd::Error::kInvalidSortOption);
    case kv::Error::kCompacted:
      return ToStatus(etcd::Error::kCompacted);
    case kv::Error::kFutureRevision:
      return ToStatus(etcd::Error::kFutureRevision);
    case kv::Error::kLeaseNotFound:
      return ToStatus(etcd::Error::kLeaseNotFound);
    case kv::Error::kLeaseExists:
      return ToStatus(etcd::Error::kLeaseExists);
    case kv::Error::kLeaseTtlTooLarge:
      return ToStatus(etcd::Error::kLeaseTtlTooLarge);
    case kv::Error::kLeaderChanged:
      return MaybeExecuted(Reason::kLeaderChanged, ToStatus(etcd::Error::kLeaderChanged));
    case kv::Error::kStaleLeaseCheck:  // WriteSubmitter repeats such a write.
      return {kUnavailable, "synod: a lease has changed during the write"};
    case kv::Error::kUndecodable:
      return {kInvalidArgument, "synod: the request cannot be encoded as a log command"};
    case kv::Error::kNoSpace:
      return ToStatus(etcd::Error::kNoSpace);
    case kv::Error::kCancelled:
      return ToStatus(etcd::Error::kCancelled);
    case kv::Error::kResponseTooLarge:
      return {kResourceExhausted,
              "synod: response is too large; request a smaller range or set a limit"};
    case kv::Error::kAllowanceExceeded:
    case kv::Error::kTooManyKeys:
      return {kResourceExhausted,
              "synod: the transaction compares more keys than --max-compared-keys allows; use "
              "smaller ranges, compact deleted keys, or raise that limit"};
    case kv::Error::kResponseDropped:
      return {kUnknown,
              "synod: write was applied, but its response was dropped because response memory is "
              "exhausted; read the keys to see its effect"};
    case kv::Error::kUnreadable:
      return UnreadableError({});
    case kv::Error::kReadFailed:
      return NotExecuted(Reason::kInternal,
                         {kUnavailable,
                          "synod: this member cannot read its data at the moment; its log has the "
                          "cause"});
    case kv::Error::kResponseUnreadable:
      return UnreadableResponseError({});
    case kv::Error::kRequestIdInUse:
      return {kInvalidArgument,
              "synod: synod-request-id is already used by a different write; use a unique ID per "
              "write"};
    case kv::Error::kResponseNotStored:
      return {kUnknown,
              "synod: an earlier attempt of this write was applied, but its response was too large "
              "to keep; read the keys to see its effect"};
    case kv::Error::kRequestIdTooOld:
      return MaybeExecuted(
          Reason::kRejected,
          {kFailedPrecondition,
           "synod: the synod-request-id is too old to tell whether this write was applied, for "
           "example because its keys have moved to another shard; read the keys to find out, and "
           "build new IDs from the revision of that read"});
    case kv::Error::kSessionNotFound:
      return MaybeExecuted(
          Reason::kNoSession,
          {kFailedPrecondition,
           "synod: session not found; an earlier attempt of this write may have been applied"});
    case kv::Error::kWrongShard:
      return {kFailedPrecondition,
              "synod: this shard does not serve the request; connect through synod-balancer"};
    case kv::Error::kStandby:
      return {kFailedPrecondition,
              "synod: this cluster is a standby of etcd, and serves only watches and serializable "
              "reads; use etcd, or switch with 'synodctl migrate --follow=ENDPOINTS --switch'"};
    default:
      return AuthErrorToStatus(error);
  }
}

absl::Status UnreadableError(absl::string_view lost_key) {
  const std::string message =
      lost_key.empty()
          ? "synod: this member cannot read its data; use another member, and run `synodctl doctor`"
          : absl::StrCat("synod: a value of key ", QuoteDamagedKey(lost_key),
                         " cannot be read, and no reachable member has a good copy; start stopped "
                         "members, and check the logs for I/O errors before you replace the key");
  return NotExecuted(Reason::kInternal, {kDataLoss, message});
}

absl::Status DivergedError() {
  return NotExecuted(Reason::kInternal,
                     {kUnavailable,
                      "synod: this member has a CORRUPT alarm, so its data may be wrong; use "
                      "another member, and run 'synodctl doctor'"});
}

absl::Status UnwritableError(absl::string_view key) {
  if (key.empty()) return UnreadableError({});
  return NotExecuted(Reason::kInternal,
                     {kDataLoss, absl::StrCat("synod: the write needs damaged records at key ",
                                              QuoteDamagedKey(key),
                                              "; use another member, or run 'synodctl doctor'")});
}

absl::Status WriteError(const kv::Result& result, bool is_in_session) {
  const kv::Error error = result.error;
  absl::Status status = ResultToStatus(result);
  if (!is_in_session) return status;
  rpc::Outcome outcome = rpc::OutcomeOf(status);
  // These errors come from the deduplication itself, so the session has not recorded them.
  outcome.is_stored = error != kv::Error::kSessionNotFound &&
                      error != kv::Error::kRequestIdTooOld && error != kv::Error::kRequestIdInUse;
  status.SetPayload(rpc::kOutcomePayload, absl::Cord(rpc::FormatOutcome(outcome)));
  return status;
}

absl::Status ToStatus(cluster::MemberRejection rejection) {
  switch (rejection) {
    case cluster::MemberRejection::kNone:
      return absl::OkStatus();
    case cluster::MemberRejection::kNotFound:
      return ToStatus(etcd::Error::kMemberNotFound);
    case cluster::MemberRejection::kPeerUrlExists:
    case cluster::MemberRejection::kPredecessorAlive:
      return ToStatus(etcd::Error::kPeerUrlExists);
    case cluster::MemberRejection::kNotInSync:
      return absl::AbortedError(
          "synod: a voter to keep is not in sync with the leader; run 'synodctl doctor'");
    case cluster::MemberRejection::kVerifying:
      return absl::AbortedError("synod: the data of the voters is being verified; try again");
    case cluster::MemberRejection::kNotVerified:
      return absl::AbortedError(
          "synod: the data of a voter to keep could not be verified; see the leader's log");
    case cluster::MemberRejection::kIsVoter:
      return ToStatus(etcd::Error::kMemberNotLearner);
    case cluster::MemberRejection::kNotReady:
      return ToStatus(etcd::Error::kLearnerNotReady);
    case cluster::MemberRejection::kTooManyNonVoting:
      return ToStatus(etcd::Error::kTooManyLearners);
    case cluster::MemberRejection::kNotEnoughStarted:
      // etcd does not assign a gRPC status code to this error, so its clients receive Unknown.
      return NotExecuted(Reason::kRejected, ToStatus(etcd::Error::kNotEnoughStarted));
    case cluster::MemberRejection::kUnhealthy:
      break;
  }
  return NotExecuted(Reason::kUnhealthy, ToStatus(etcd::Error::kUnhealthy));
}

absl::Status ToStatus(group::Failure failure) {
  switch (failure) {
    case group::Failure::kNone:
      return absl::OkStatus();
    case group::Failure::kNoLeader:
      return NotExecuted(Reason::kNoLeader, ToStatus(etcd::Error::kNoLeader));
    case group::Failure::kTimeoutLeaderFailed:
      return MaybeExecuted(Reason::kLeaderChanged, ToStatus(etcd::Error::kTimeoutLeaderFailed));
    case group::Failure::kOverloaded:
      return ToStatus(etcd::Error::kTooManyRequests);
    case group::Failure::kStopped:
      return MaybeExecuted(Reason::kStopping, ToStatus(etcd::Error::kStopped));
    case group::Failure::kTimeoutNotApplied:
      return MaybeExecuted(Reason::kLagging, ToStatus(etcd::Error::kTimeoutNotApplied));
    case group::Failure::kSuperseded:
    case group::Failure::kTimeout:
      break;
  }
  return MaybeExecuted(Reason::kTimeout, ToStatus(etcd::Error::kTimeout));
}

absl::Status ResponseDroppedError(absl::string_view cause) {
  return {kUnknown, absl::StrCat("synod: write was applied, but its response was dropped (", cause,
                                 "); read the keys to see its effect")};
}

absl::Status ResponseTooLargeError(size_t max_bytes) {
  return {kResourceExhausted, absl::StrCat("synod: response would exceed ", max_bytes >> 20,
                                           " MiB; request a smaller range or set a limit")};
}

}  // namespace synod::api
