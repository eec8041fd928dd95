// Tests Store.Changes, Store.ListLeases and snapshots at an earlier revision.
#include <filesystem>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "services/store/etcd_snapshot/backup_stream.h"
#include "synod/store/v1/store.grpc.pb.h"
#include "tests/e2e/store/store_contents.h"
#include "tests/e2e/support/etcd.h"
#include "tests/e2e/support/sharded_cluster.h"

namespace synod::e2e {
namespace {

using ::testing::HasSubstr;

class ChangesTest : public ::testing::Test {
 protected:
  using Stub = store::v1::Store::Stub;

  void Start(Security security = kPlain) {
    cluster_.emplace(
        ShardedClusterOptions{.shards = 0, .cluster = {.nodes = 1, .security = security}});
    ASSERT_EQ(CodeAndMessage(CatchUp()), "0 ");
  }

  void Ctl(std::vector<std::string> arguments) {
    const testing::ProcessResult result = cluster_->Ctl(std::move(arguments));
    ASSERT_EQ(result.exit_code, 0) << result.error;
  }

  void MoveToNewShard(const std::string& prefix) {
    cluster_->StartShard("s1");
    ASSERT_EQ(CodeAndMessage(cluster_->AddShard("s1")), "0 ");
    ASSERT_TRUE(cluster_->Move(prefix, "s1"));
  }

  // Reads pages until the cursor is current, and merges them into `received_`.
  grpc::Status CatchUp() {
    Client& client = cluster_->client();
    received_.Clear();
    do {
      store::v1::ChangesResponse page;
      const grpc::Status status =
          client.RunWithContext({kTimeout}, [&](grpc::ClientContext& context) {
            return Stub(client.channel()).Changes(&context, request_, &page);
          });
      if (!status.ok()) return status;
      *request_.mutable_from() = page.to();
      request_.set_auth_digest(page.auth_digest());
      received_.MergeFrom(page);
    } while (request_.from().revision() < received_.current_revision());
    return grpc::Status::OK;
  }

  // Returns the keys and versions of the next changes.
  std::string NextChanges() {
    EXPECT_EQ(CodeAndMessage(CatchUp()), "0 ");
    std::string text;
    for (const auto& change : received_.changes())
      absl::StrAppend(&text, change.key(), change.version(), " ");
    return text;
  }

  void CheckSnapshotsOfPast() {
    ASSERT_TRUE(cluster_->client().LeaseGrant(7, 1000, kTimeout).ok());
    for (const char* key : {"a", "b"}) Ctl({"put", key, "old", "--lease=7"});
    const auto expected = ReadWholeStore(cluster_->client());
    const int64_t revision = expected.header().revision();
    ASSERT_TRUE(testing::Await(kTimeout, [&] {
      return !absl::StrContains(
          cluster_->Ctl({"history", "a"}).output + cluster_->Ctl({"history", "b"}).output,
          "just now");
    }));
    const std::string time = absl::FormatTime(absl::Now());
    ASSERT_TRUE(cluster_->client().LeaseRevoke(7, kTimeout).ok());
    for (const std::string& flag : {absl::StrCat("--revision=", revision), "--time=" + time}) {
      Ctl({"snapshot", "save", flag, file_});
      SnapshotContents contents = ReadSnapshotContents(file_);
      EXPECT_EQ(contents.keys, DescribeKeys(expected)) << flag;
      EXPECT_EQ(contents.lease_ttls[7], etcd_snapshot::kPlaceholderLeaseTtl);
      EXPECT_THAT(cluster_->Ctl({"snapshot", "save", flag, "--dir", dir_.path()}).error,
                  HasSubstr("--dir"));
    }
    Ctl({"compaction", absl::StrCat(revision)});
    EXPECT_THAT(cluster_->Ctl({"snapshot", "save", "--revision=1", file_}).error,
                HasSubstr("compacted"));
    EXPECT_THAT(cluster_->Ctl({"snapshot", "save", "--revision=1000", file_}).error,
                HasSubstr("future revision"));
  }

  std::optional<ShardedCluster> cluster_;
  store::v1::ChangesRequest request_;
  store::v1::ChangesResponse received_;
  const testing::TempDir dir_;
  const std::string file_ = dir_ / "past.db";
};

TEST_F(ChangesTest, FollowsRangeToAddedShardAndBack) {
  ASSERT_NO_FATAL_FAILURE(Start(kTlsAndExpiringTokens));
  kv::AuthStore auth;
  ASSERT_TRUE(auth.Decode(received_.auth_store()));
  EXPECT_TRUE(auth.enabled());
  EXPECT_EQ(auth.token_key(), "");

  Ctl({"put", "a", "value"});
  MoveToNewShard("a");
  ASSERT_TRUE(cluster_->client().LeaseGrant(7, 1000, kTimeout).ok());
  Ctl({"put", "a", "value", "--lease=7"});
  EXPECT_EQ(NextChanges(), "a1 a2 ");
  ASSERT_EQ(received_.leases_size(), 1);
  EXPECT_EQ(received_.leases(0).ttl_seconds(), 1000);
  EXPECT_EQ(received_.auth_store(), "");

  ASSERT_TRUE(cluster_->CompactAndAwaitPurge());
  ASSERT_TRUE(cluster_->Move("a", "root"));
  EXPECT_EQ(NextChanges(), "");
  ASSERT_TRUE(cluster_->CompactAndAwaitPurge());
  ASSERT_EQ(CodeAndMessage(cluster_->RemoveShard("s1")), "0 ");
  ASSERT_TRUE(cluster_->client().LeaseRevoke(7, kTimeout).ok());
  Ctl({"role", "add", "reader"});
  EXPECT_EQ(NextChanges(), "a0 ");
  EXPECT_THAT(received_.auth_store(), HasSubstr("reader"));
}

TEST_F(ChangesTest, PagesThroughBacklogOfTwoShards) {
  ASSERT_NO_FATAL_FAILURE(Start());
  MoveToNewShard("a");
  constexpr int kVersions = 12;
  for (int i = 0; i < 2 * kVersions; ++i)
    ASSERT_TRUE(
        cluster_->client().Put(i % 2 == 0 ? "a" : "b", std::string(kMiB, 'v'), kTimeout).ok());
  ASSERT_EQ(CodeAndMessage(CatchUp()), "0 ");
  std::map<std::string, int> versions;
  for (const auto& change : received_.changes())
    EXPECT_EQ(change.version(), ++versions[change.key()]);
  EXPECT_EQ(received_.changes_size(), 2 * kVersions);
}

TEST_F(ChangesTest, DiscardedRangeEndsTheFeed) {
  ASSERT_NO_FATAL_FAILURE(Start());
  MoveToNewShard("a");
  Ctl({"put", "a", "value"});
  EXPECT_EQ(NextChanges(), "a1 ");
  cluster_->shard("s1").KillNode(1);
  ASSERT_EQ(CodeAndMessage(cluster_->RemoveShard("s1", /*discard_data=*/true)), "0 ");
  EXPECT_THAT(CodeAndMessage(CatchUp()), HasSubstr("has been compacted"));
}

TEST_F(ChangesTest, RejectsInvalidCursors) {
  ASSERT_NO_FATAL_FAILURE(Start());
  request_.mutable_from()->set_revision(1000);
  EXPECT_THAT(CodeAndMessage(CatchUp()), HasSubstr("future revision"));
  request_.mutable_from()->set_continuation("x");
  EXPECT_EQ(CodeAndMessage(CatchUp()), "3 synod: invalid change cursor");
}

TEST_F(ChangesTest, ListsLeasesInUnsignedOrder) {
  ASSERT_NO_FATAL_FAILURE(Start());
  for (const int64_t id : {-1, 5, 3})
    ASSERT_TRUE(cluster_->client().LeaseGrant(id, 1000, kTimeout).ok());
  store::v1::ListLeasesRequest request;
  request.set_limit(1);
  for (const int64_t id : {3, 5, -1}) {
    grpc::ClientContext context;
    store::v1::ListLeasesResponse page;
    ASSERT_TRUE(Stub(cluster_->client().channel()).ListLeases(&context, request, &page).ok());
    ASSERT_EQ(page.leases_size(), 1);
    EXPECT_EQ(page.leases(0).id(), id);
    EXPECT_EQ(page.more(), id != -1);
    request.set_after_id(id);
  }
}

TEST_F(ChangesTest, SnapshotOfPastEqualsReadWithAndWithoutShards) {
  ASSERT_NO_FATAL_FAILURE(Start());
  CheckSnapshotsOfPast();
  MoveToNewShard("a");
  CheckSnapshotsOfPast();
}

TEST_F(ChangesTest, SnapshotOfPastFailsIfServerIgnoresRevision) {
  if (DebianEtcd().etcd.empty()) GTEST_SKIP() << "etcd is not installed";
  const Etcd etcd;
  ASSERT_TRUE(etcd.AwaitServing());
  ASSERT_TRUE(Client(etcd.address()).Put("a", "value", kTimeout).ok());
  const auto result = testing::RunToCompletion({{Program("synodctl"), "--endpoints", etcd.address(),
                                                 "snapshot", "save", "--revision=1", file_}},
                                               kTimeout);
  EXPECT_THAT(result.error, HasSubstr("cannot save an earlier revision"));
  EXPECT_TRUE(std::filesystem::is_empty(dir_.path()));
}

}  // namespace
}  // namespace synod::e2e
