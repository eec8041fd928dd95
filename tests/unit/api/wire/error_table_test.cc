#include "services/api/wire/error_table.h"

#include <gtest/gtest.h>

#include <string>
#include <tuple>

namespace synod::api {
namespace {

// The expected values are copied from etcd's api/v3rpc/rpctypes/error.go.
TEST(ErrorTableTest, MatchesEtcdCodesAndMessages) {
  using enum kv::Error;
  using cluster::MemberRejection;
  using group::Failure;
  const std::tuple<absl::Status, int, const char*> cases[] = {
      {ToStatus(kEmptyKey), 3, "etcdserver: key is not provided"},
      {ToStatus(kKeyNotFound), 3, "etcdserver: key not found"},
      {ToStatus(kValueProvided), 3, "etcdserver: value is provided"},
      {ToStatus(kLeaseProvided), 3, "etcdserver: lease is provided"},
      {ToStatus(kTooManyOps), 3, "etcdserver: too many operations in txn request"},
      {ToStatus(kDuplicateKey), 3, "etcdserver: duplicate key given in txn request"},
      {ToStatus(etcd::Error::kInvalidClientApiVersion), 3,
       "etcdserver: invalid client api version"},
      {ToStatus(kInvalidSortOption), 3, "etcdserver: invalid sort option"},
      {ToStatus(etcd::Error::kMemberBadUrls), 3, "etcdserver: given member URLs are invalid"},
      {ToStatus(etcd::Error::kRequestTooLarge), 3, "etcdserver: request is too large"},
      {ToStatus(kCompacted), 11, "etcdserver: mvcc: required revision has been compacted"},
      {ToStatus(kFutureRevision), 11, "etcdserver: mvcc: required revision is a future revision"},
      {ToStatus(kNoSpace), 8, "etcdserver: mvcc: database space exceeded"},
      {ToStatus(Failure::kOverloaded), 8, "etcdserver: too many requests"},
      {ToStatus(kLeaseNotFound), 5, "etcdserver: requested lease not found"},
      {ToStatus(kLeaseExists), 9, "etcdserver: lease already exists"},
      {ToStatus(kLeaseTtlTooLarge), 11, "etcdserver: too large lease TTL"},
      {ToStatus(kLeaderChanged), 14, "etcdserver: leader changed"},
      {ToStatus(MemberRejection::kNotFound), 5, "etcdserver: member not found"},
      {ToStatus(MemberRejection::kPeerUrlExists), 9, "etcdserver: Peer URLs already exists"},
      // etcd drops the status code of this error, so its clients see UNKNOWN.
      {ToStatus(MemberRejection::kNotEnoughStarted), 2,
       "etcdserver: re-configuration failed due to not enough started members"},
      {ToStatus(MemberRejection::kIsVoter), 9, "etcdserver: can only promote a learner member"},
      {ToStatus(MemberRejection::kNotReady), 9,
       "etcdserver: can only promote a learner member which is in sync with leader"},
      {ToStatus(MemberRejection::kTooManyNonVoting), 9,
       "etcdserver: too many learner members in cluster"},
      {ToStatus(etcd::Error::kNotLeader), 9, "etcdserver: not leader"},
      {ToStatus(etcd::Error::kBadLeaderTransferee), 9, "etcdserver: bad leader transferee"},
      {ToStatus(Failure::kNoLeader), 14, "etcdserver: no leader"},
      {ToStatus(Failure::kStopped), 14, "etcdserver: server stopped"},
      {ToStatus(Failure::kTimeout), 14, "etcdserver: request timed out"},
      {ToStatus(Failure::kSuperseded), 14, "etcdserver: request timed out"},
      {ToStatus(Failure::kTimeoutLeaderFailed), 14,
       "etcdserver: request timed out, possibly due to previous leader failure"},
      {ToStatus(etcd::Error::kTimeoutDueToConnectionLost), 14,
       "etcdserver: request timed out, possibly due to connection lost"},
      {ToStatus(Failure::kTimeoutNotApplied), 14,
       "etcdserver: request timed out, waiting for the applied index took too long"},
      {ToStatus(MemberRejection::kUnhealthy), 14, "etcdserver: unhealthy cluster"},
      {ToStatus(kRootUserNotFound), 9, "etcdserver: root user does not exist"},
      {ToStatus(kRootRoleNotGranted), 9, "etcdserver: root user does not have root role"},
      {ToStatus(kUserExists), 9, "etcdserver: user name already exists"},
      {ToStatus(kUserEmpty), 3, "etcdserver: user name is empty"},
      {ToStatus(kUserNotFound), 9, "etcdserver: user name not found"},
      {ToStatus(kRoleExists), 9, "etcdserver: role name already exists"},
      {ToStatus(kRoleEmpty), 3, "etcdserver: role name is empty"},
      {ToStatus(kRoleNotFound), 9, "etcdserver: role name not found"},
      {ToStatus(kRoleNotGranted), 9, "etcdserver: role is not granted to the user"},
      {ToStatus(kPermissionNotGranted), 9, "etcdserver: permission is not granted to the role"},
      {ToStatus(kInvalidAuthManagement), 3, "etcdserver: invalid auth management"},
      {ToStatus(kPermissionDenied), 7, "etcdserver: permission denied"},
      {ToStatus(kAuthOldRevision), 3, "etcdserver: revision of auth store is old"},
      {ToStatus(etcd::Error::kAuthNotEnabled), 9, "etcdserver: authentication is not enabled"},
      {ToStatus(etcd::Error::kAuthFailed), 3,
       "etcdserver: authentication failed, invalid user ID or password"},
      {ToStatus(etcd::Error::kInvalidAuthToken), 16, "etcdserver: invalid auth token"},
      {ToStatus(etcd::Error::kPermissionNotGiven), 3, "etcdserver: permission not given"},
      {ToStatus(kCorrupt), 15, "etcdserver: corrupt cluster"},
      {ToStatus(kCancelled), 1, "etcdserver: request canceled"},
  };
  for (const auto& [status, code, text] : cases) {
    EXPECT_EQ(status.raw_code(), code) << text;
    EXPECT_EQ(status.message(), text);
  }
}

TEST(ErrorTableTest, MapsNoneToOk) {
  EXPECT_TRUE(ToStatus(kv::Error::kNone).ok());
  EXPECT_TRUE(ToStatus(group::Failure::kNone).ok());
  EXPECT_TRUE(ToStatus(cluster::MemberRejection::kNone).ok());
}

TEST(ErrorTableTest, SynodErrorsSuggestRemedy) {
  EXPECT_EQ(ToStatus(kv::Error::kResponseDropped).message(),
            "synod: write was applied, but its response was dropped because response memory is "
            "exhausted; read the keys to see its effect");
  EXPECT_EQ(ToStatus(kv::Error::kAllowanceExceeded).message(),
            "synod: the transaction compares more keys than --max-compared-keys allows; use "
            "smaller ranges, compact deleted keys, or raise that limit");
}

TEST(ErrorTableTest, ShortensLongKeyOfDamagedValue) {
  EXPECT_EQ(UnreadableError(std::string(5000, 'k')).message(),
            "synod: a value of key \"" + std::string(512, 'k') +
                "...\" cannot be read, and no reachable member has a good copy; start stopped "
                "members, and check the logs for I/O errors before you replace the key");
}

}  // namespace
}  // namespace synod::api
