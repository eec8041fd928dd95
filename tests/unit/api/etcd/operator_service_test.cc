#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

#include "absl/strings/str_cat.h"
#include "services/store/kv/metadata_reads.h"
#include "synod/cluster/v1/cluster.pb.h"
#include "tests/unit/api/support/auth_fixture.h"

namespace synod::api {
namespace {

class OperatorServiceTest : public AuthFixture {
 protected:
  OperatorServiceTest() {
    SetLearnerVersions(kv::kSupportedClusterVersions);
    ServeWithAuth();
  }

  void SetLearnerVersions(kv::ClusterVersionRange versions) {
    node_.SetMembers({{NodeId(0xa1), "n1", {}, {}, false, kv::kSupportedClusterVersions},
                      {NodeId(0xa2), "n2", {}, {}, true, versions}});
  }

  std::string FinalizeUpgrade(const std::string& user = "admin") {
    RawClient client = Connect(user);
    return client.AwaitStatus(client.Start(etcd::Method::kFinalizeUpgrade, WithGrpcPrefix("")));
  }

  std::string RecordBackup(kv::Revision revision, const std::string& user = "admin") {
    cluster::v1::RecordBackupRequest request;
    request.set_revision(revision);
    RawClient client = Connect(user);
    return client.AwaitStatus(client.Start(etcd::Method::kRecordBackup, GrpcFrame(request)));
  }
};

TEST_F(OperatorServiceTest, RequiresRootRole) {
  EXPECT_EQ(FinalizeUpgrade("u"), kPermissionDeniedError);
  EXPECT_EQ(RecordBackup(1, "u"), kPermissionDeniedError);
}

// Older members would stop if they found the command in the log.
TEST_F(OperatorServiceTest, ProposesNothingUntilAllMembersAreUpgraded) {
  const Slot applied = node_.View()->applied();
  const std::string prefix = absl::StrCat("9 synod: cannot raise the cluster version to ",
                                          kv::kNewestClusterVersion, ": member n2 ");
  SetLearnerVersions({1, 1});
  EXPECT_EQ(FinalizeUpgrade(), prefix + "supports at most version 1; upgrade it first");
  SetLearnerVersions({});
  EXPECT_EQ(FinalizeUpgrade(), prefix + "is unreachable; start it or remove it from the cluster");
  EXPECT_EQ(node_.View()->applied(), applied);
}

TEST_F(OperatorServiceTest, FinalizingAgainSucceedsEvenWithUnreachableMember) {
  EXPECT_EQ(FinalizeUpgrade(), "OK");
  EXPECT_EQ(node_.View()->cluster_version(), kv::kNewestClusterVersion);
  SetLearnerVersions({});
  EXPECT_EQ(FinalizeUpgrade(), "OK");
}

TEST_F(OperatorServiceTest, RecordsBackupOfExistingRevision) {
  EXPECT_EQ(RecordBackup(-1), "3 synod: invalid backup revision -1; must be positive");
  EXPECT_THAT(RecordBackup(2), ::testing::HasSubstr("future revision"));
  EXPECT_EQ(kv::LastBackup(*node_.View()).value(), kv::BackupRecord());
  EXPECT_EQ(RecordBackup(1), "OK");
  EXPECT_EQ(kv::LastBackup(*node_.View()).value().revision, 1);
  EXPECT_GT(kv::LastBackup(*node_.View()).value().unix_time_ms, 0);
}

}  // namespace
}  // namespace synod::api
