// Tests the `synodctl backup` commands with an archive in a directory.
#include <csignal>
#include <filesystem>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "gmock/gmock.h"
#include "grpcpp/grpcpp.h"
#include "synod/store/v1/store.grpc.pb.h"
#include "tests/e2e/store/store_contents.h"
#include "tests/e2e/support/sharded_cluster.h"
#include "tests/support/process/http_get.h"
#include "tests/support/process/tcp_ports.h"

namespace synod::e2e {
namespace {

using ::testing::AllOf;
using ::testing::HasSubstr;

std::filesystem::path LastEntry(const std::filesystem::path& directory) {
  std::set<std::filesystem::path> entries(std::filesystem::directory_iterator(directory), {});
  entries.erase(directory / "policy");
  return entries.empty() ? "" : *entries.rbegin();
}

class BackupCommandsTest : public ::testing::Test {
 protected:
  void TearDown() override { EXPECT_FALSE(HasFailure()) << testing::ReadFile(log_); }

  static testing::ProcessResult Backup(std::vector<std::string> arguments) {
    arguments.insert(arguments.begin(), {Program("synodctl"), "backup"});
    return testing::RunToCompletion({arguments}, kTimeout);
  }

  bool StartAgent(testing::Command command) {
    command.argv.insert(command.argv.end(), {archive_, "--listen-metrics=" + metrics_});
    agent_.emplace(command, log_);
    return AwaitText(metrics_, "/readyz", "ok");
  }

  std::optional<int> StopAgent() {
    agent_->Signal(SIGTERM);
    return agent_->WaitForExit(kTimeout);
  }

  static bool AwaitText(const std::string& address, const std::string& path,
                        const std::string& text) {
    return testing::Await(
        kTimeout, [&] { return absl::StrContains(testing::HttpGet(address, path).body, text); });
  }

  bool AwaitArchived(Client& client) {
    return AwaitText(metrics_, "/metrics",
                     absl::StrCat("synod_backup_agent_revision ",
                                  ReadWholeStore(client).header().revision(), "\n"));
  }

  const testing::TempDir directory_;
  const std::string archive_ = directory_ / "archive";
  const std::string file_ = directory_ / "export.db";
  const std::string log_ = directory_ / "agent.log";
  const std::string metrics_ = testing::Loopback(testing::FreePorts(1)[0]);
  std::optional<testing::Process> agent_;
};

TEST_F(BackupCommandsTest, FailsOnSigtermIfNewestChangesAreUnreadable) {
  Cluster cluster({.nodes = 1});
  ASSERT_TRUE(StartAgent(cluster.CtlCommand(Program("synodctl"), 0, {"backup", "run"})));
  cluster.KillNode(1);
  EXPECT_EQ(StopAgent(), 1);
  EXPECT_THAT(testing::ReadFile(log_), HasSubstr("may lack the changes after revision 1;"));
  EXPECT_THAT(Backup({"verify", archive_}).output, HasSubstr("All objects are intact"));
}

// Tier: default
TEST_F(BackupCommandsTest, FlushesEncryptedShardsOnSigtermAfterTokenBecameInvalid) {
  ShardedCluster cluster({.cluster = {.nodes = 1, .security = kTlsAndExpiringTokens}});
  Client& client = cluster.client();
  ASSERT_TRUE(cluster.Move("b", "s1"));
  const std::string key = directory_ / "key";
  const std::string recipient(absl::StripAsciiWhitespace(Backup({"keygen", key}).output));
  ASSERT_TRUE(StartAgent(cluster.root().CtlCommand(
      Program("synodctl"), 0,
      {"backup", "run", "--upload-interval=1h", "--recipient=" + recipient})));
  ASSERT_EQ(cluster.Ctl({"auth", "disable"}).exit_code, 0);
  ASSERT_EQ(cluster.Ctl({"auth", "enable"}).exit_code, 0);
  ASSERT_TRUE(client.LeaseGrant(1, 1000, kTimeout).ok());
  ASSERT_EQ(cluster.Ctl({"put", "b", "1", "--lease=1"}).exit_code, 0);
  const auto earlier = ReadWholeStore(client);
  ASSERT_TRUE(client.Put("a", "2", kTimeout).ok());
  ASSERT_TRUE(client.LeaseGrant(2, 2000, kTimeout).ok());
  ASSERT_EQ(cluster.Ctl({"role", "add", "late"}).exit_code, 0);
  ASSERT_EQ(StopAgent(), 0);

  EXPECT_THAT(Backup({"verify", archive_}).output, HasSubstr("All objects are intact"));
  EXPECT_THAT(Backup({"export", archive_, file_}).error, HasSubstr("--identity"));
  EXPECT_FALSE(std::filesystem::exists(file_));
  ASSERT_EQ(Backup({"export", archive_, file_, "--identity=" + key}).error, "");
  EXPECT_EQ(ReadSnapshotContents(file_).keys, DescribeKeys(ReadWholeStore(client)));
  EXPECT_EQ(ReadSnapshotContents(file_).lease_ttls,
            (std::map<int64_t, int64_t>{{1, 1000}, {2, 2000}}));
  const auto snapshot =
      etcd_snapshot::OpenBackup(file_, etcd_snapshot::HashCheck::kRequired, [](uint64_t) {});
  const kv::AuthStore auth = etcd_snapshot::ReadAuthStore(snapshot.value()).value();
  EXPECT_TRUE(auth.enabled() && auth.roles().contains("late"));

  const std::string revision = absl::StrCat("--rev=", earlier.header().revision());
  EXPECT_THAT(
      Backup({"export", archive_, file_, "--identity=" + key, revision, "-w", "json"}).output,
      HasSubstr(R"("min_revision_bump":2)"));
  EXPECT_EQ(ReadSnapshotContents(file_).keys, DescribeKeys(earlier));
}

TEST_F(BackupCommandsTest, SurvivesDeadEndpointAndKeepsRestoredClusterApart) {
  Cluster cluster({});
  Client client(cluster.endpoint());
  ASSERT_TRUE(cluster.MoveLeader(3, kTimeout));
  ASSERT_TRUE(StartAgent(
      {{Program("synodctl"), "backup", "run", "--upload-interval=50ms",
        absl::StrCat("--endpoints=", cluster.node_address(1), ",", cluster.node_address(2))}}));
  EXPECT_TRUE(
      AwaitText(cluster.metrics_address(3), "/metrics", "backup_last_success_revision 1\n"));
  cluster.KillNode(1);
  ASSERT_TRUE(client.Put("a", "1", kTimeout).ok());
  ASSERT_TRUE(AwaitArchived(client));
  const KeyDescriptions keys = DescribeKeys(ReadWholeStore(client));
  ASSERT_EQ(Backup({"export", archive_, file_}).error, "");
  const std::string old_uuid = LastEntry(archive_).filename();

  cluster.RestoreFrom(file_);
  EXPECT_EQ(DescribeKeys(ReadWholeStore(client)), keys);
  ASSERT_TRUE(AwaitArchived(client));
  EXPECT_THAT(Backup({"export", archive_, file_}).error, HasSubstr("--cluster-uuid is required"));
  EXPECT_THAT(Backup({"export", archive_, file_, "--cluster-uuid=" + old_uuid}).output,
              AllOf(HasSubstr("revision 2 "), HasSubstr("the default is enough")));
  ASSERT_EQ(
      Backup({"export", archive_, file_, "--cluster-uuid=" + old_uuid, "--raise-revision"}).error,
      "");
  const int64_t seen = ReadWholeStore(client).header().revision();
  cluster.RestoreFrom(file_);
  EXPECT_GT(ReadWholeStore(client).header().revision(), seen);
  EXPECT_EQ(DescribeKeys(ReadWholeStore(client)), keys);
}

TEST_F(BackupCommandsTest, RefusesClusterWhoseVolumeWasRolledBack) {
  Cluster cluster({.nodes = 1});
  const auto put = [&] {
    return testing::Await(kTimeout,
                          [&] { return Client(cluster.endpoint()).Put("a", "1", kTimeout).ok(); });
  };
  const std::string endpoints = "--endpoints=" + cluster.node_address(1);
  const std::string volume = directory_ / "volume";
  cluster.KillNode(1);
  std::filesystem::copy(cluster.data_dir(1), volume, std::filesystem::copy_options::recursive);
  cluster.StartNode(1);
  ASSERT_TRUE(put());
  const auto stub = store::v1::Store::NewStub(
      grpc::CreateChannel(cluster.node_address(1), grpc::InsecureChannelCredentials()));
  const auto is_marked = [&] {
    grpc::ClientContext context;
    store::v1::ChangesResponse page;
    return stub->Changes(&context, {}, &page).ok() &&
           page.history_mark().revision() == page.current_revision();
  };
  ASSERT_TRUE(put() && testing::Await(kTimeout, is_marked));
  ASSERT_TRUE(StartAgent({{Program("synodctl"), "backup", "run", endpoints, "--retention=30d"}}));
  ASSERT_EQ(StopAgent(), 0);
  EXPECT_THAT(testing::ReadFile(log_), HasSubstr("pending_bytes=0"));

  cluster.KillNode(1);
  std::filesystem::remove_all(cluster.data_dir(1));
  std::filesystem::copy(volume, cluster.data_dir(1), std::filesystem::copy_options::recursive);
  cluster.StartNode(1);
  ASSERT_TRUE(put() && testing::Await(kTimeout, is_marked));
  for (int i = 0; i < 5; ++i) ASSERT_TRUE(put());
  EXPECT_THAT(Backup({"run", archive_, endpoints}).error, HasSubstr("went back"));
}

TEST_F(BackupCommandsTest, NamesUnavailableShardAndCatchesUpWhenItReturns) {
  ShardedCluster cluster;
  Client& client = cluster.client();
  ASSERT_TRUE(cluster.Move("b", "s1"));
  ASSERT_TRUE(StartAgent(cluster.root().CtlCommand(Program("synodctl"), 0,
                                                   {"backup", "run", "--upload-interval=100ms"})));
  const auto await_log = [&](const char* text) {
    return testing::Await(kTimeout,
                          [&] { return absl::StrContains(testing::ReadFile(log_), text); });
  };
  cluster.shard("s1").KillNode(1);
  ASSERT_TRUE(client.Put("a", "1", kTimeout).ok());
  ASSERT_TRUE(await_log("shard s1 is unavailable"));
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    return ::testing::Value(testing::HttpGet(metrics_, "/metrics").body,
                            ::testing::ContainsRegex("synod_backup_agent_lag_seconds [1-9]"));
  }));

  cluster.shard("s1").StartNode(1);
  ASSERT_TRUE(await_log("operation recovered"));
  ASSERT_TRUE(AwaitArchived(client));
  ASSERT_EQ(Backup({"export", archive_, file_}).error, "");
  EXPECT_EQ(ReadSnapshotContents(file_).keys, DescribeKeys(ReadWholeStore(client)));
}

TEST_F(BackupCommandsTest, MissingNewestObjectFailsVerifyAndExport) {
  Cluster cluster({.nodes = 1});
  ASSERT_TRUE(StartAgent(cluster.CtlCommand(Program("synodctl"), 0, {"backup", "run"})));
  ASSERT_TRUE(Client(cluster.endpoint()).Put("a", "1", kTimeout).ok());
  ASSERT_EQ(StopAgent(), 0);
  const std::filesystem::path segment = LastEntry(LastEntry(archive_) / "changes");
  std::filesystem::remove(segment);
  const auto is_missing = HasSubstr(segment.filename().string() + " is missing");
  EXPECT_THAT(Backup({"list", archive_}).output, is_missing);
  EXPECT_NE(Backup({"verify", archive_}).exit_code, 0);
  testing::WriteFile(file_, "previous");
  EXPECT_THAT(Backup({"export", archive_, file_}).error,
              AllOf(is_missing, HasSubstr("still restorable: revisions 1-")));
  EXPECT_EQ(testing::ReadFile(file_), "previous");
}

TEST_F(BackupCommandsTest, ExitsIfLocationIsUnusable) {
  Cluster cluster({.nodes = 1});
  testing::WriteFile(archive_, "not a directory");
  const auto result = Backup({"run", archive_, "--endpoints=" + cluster.balancer_address()});
  EXPECT_EQ(result.exit_code, 1);
  EXPECT_THAT(result.error, HasSubstr(archive_));
}

}  // namespace
}  // namespace synod::e2e
