// Tests recovery from one surviving member, and backups with and without a quorum.
#include <algorithm>
#include <filesystem>
#include <regex>
#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/cluster.h"
#include "tests/e2e/support/write_load.h"
#include "tests/support/await.h"
#include "tests/support/process/tcp_ports.h"

namespace synod::e2e {
namespace {

namespace fs = std::filesystem;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::Not;
using testing::ProcessResult;
using ::testing::SizeIs;

constexpr char kForceFlag[] = "--force-new-cluster";

ProcessResult Synodctl(const Cluster& cluster, int node, std::vector<std::string> arguments) {
  return testing::RunToCompletion(
      cluster.CtlCommand(Program("synodctl"), node, std::move(arguments)), kTimeout);
}

// Returns the output of a command that is expected to succeed.
std::string MustRun(const Cluster& cluster, int node, std::vector<std::string> arguments) {
  const ProcessResult result = Synodctl(cluster, node, std::move(arguments));
  EXPECT_EQ(result.exit_code, 0) << result.error;
  return result.output;
}

// Waits until the endpoint serves a linearizable read of `key`, and returns the response.
etcdserverpb::RangeResponse AwaitRead(const Endpoint& endpoint, const std::string& key) {
  etcdserverpb::RangeResponse response;
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    return Client(endpoint).Get(key, Read::kLinearizable, kTimeout, &response).ok();
  }));
  return response;
}

void ExpectPasswordRequired(Endpoint endpoint) {
  endpoint.credentials.user = endpoint.credentials.password = "";
  etcdserverpb::RangeResponse response;
  const grpc::Status status =
      Client(endpoint).Get("last", Read::kSerializable, kTimeout, &response);
  EXPECT_THAT(status.error_code(), ::testing::AnyOf(grpc::StatusCode::PERMISSION_DENIED,
                                                    grpc::StatusCode::INVALID_ARGUMENT));
}

// Leaves node 2 as the leader and node 1 as its only follower, so that both accept every write.
void KillThirdNode(Cluster& cluster) {
  ASSERT_TRUE(cluster.MoveLeader(2, kTimeout));
  cluster.KillNode(3);
}

void KillRemainingNodes(Cluster& cluster) {
  for (const int node : {1, 2}) cluster.KillNode(node);
  for (const int node : {2, 3}) cluster.ForgetMember(node);
}

void AdoptRecoveredCluster(const Cluster& cluster) {
  const std::string log = cluster.LogOf(1);
  std::smatch uuid;
  ASSERT_TRUE(std::regex_search(log, uuid, std::regex("one-member.*cluster_uuid=(\\S+)"))) << log;
  const std::string admin = "--admin=http://" + cluster.admin_grpc_address();
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    return Synodctl(cluster, 0, {admin, "lb", "adopt", uuid[1]}).exit_code == 0;
  }));
  ASSERT_TRUE(cluster.AwaitServing(kTimeout));
}

void ExpectWatchCompacted(const Endpoint& endpoint, int64_t revision) {
  int64_t compact_revision = 0;
  Client(endpoint).Watch("last", revision, kTimeout, [&](const auto& response) {
    compact_revision = response.compact_revision();
    return !response.canceled();
  });
  EXPECT_GT(compact_revision, revision);
}

int MemberCount(const Endpoint& endpoint) {
  AwaitRead(endpoint, "last");
  etcdserverpb::MemberListResponse response;
  EXPECT_TRUE(Client(endpoint).MemberList(kTimeout, &response).ok());
  return response.members_size();
}

void RestartFirstNode(Cluster& cluster, const std::vector<std::string>& flags) {
  cluster.KillNode(1);
  cluster.StartNode(1, flags);
}

TEST(DisasterRecoveryTest, ForceNewClusterKeepsWritesAndGrowsAgain) {
  Cluster cluster({.security = kTlsAndAuth});
  ASSERT_TRUE(Client(cluster.endpoint()).LeaseGrant(7, 600, kTimeout).ok());
  ASSERT_NO_FATAL_FAILURE(KillThirdNode(cluster));
  WriteLoad load(cluster.endpoint(2), /*writers=*/2);
  ASSERT_TRUE(load.AwaitMoreWrites(50, kTimeout));
  load.Stop();
  ASSERT_TRUE(Client(cluster.endpoint(2)).Put("last", "write", kTimeout).ok());
  const int64_t old_revision = AwaitRead(cluster.endpoint(2), "last").header().revision();
  KillRemainingNodes(cluster);

  cluster.StartNode(1, {kForceFlag});
  const etcdserverpb::RangeResponse recovered = AwaitRead(cluster.endpoint(1), "last");
  ASSERT_THAT(recovered.kvs(), SizeIs(1));
  EXPECT_GT(recovered.header().revision(), old_revision + 1'000'000'000);
  EXPECT_THAT(cluster.LogOf(1), HasSubstr("acknowledged by the other members alone are lost"));
  EXPECT_THAT(MustRun(cluster, 0, {"recover", cluster.data_dir(1) + "/pre-recovery", "--dry-run"}),
              HasSubstr(absl::StrCat("revision ", old_revision)));
  ExpectPasswordRequired(cluster.endpoint(1));
  ExpectWatchCompacted(cluster.endpoint(1), old_revision);
  int64_t ttl = 0;
  EXPECT_TRUE(Client(cluster.endpoint(1)).LeaseKeepAlive(7, kTimeout, &ttl).ok());
  EXPECT_EQ(ttl, 600);
  ASSERT_NO_FATAL_FAILURE(AdoptRecoveredCluster(cluster));

  // The old members return and form a quorum of the old cluster, while the new cluster grows.
  for (const int node : {2, 3}) cluster.StartNode(node);
  ASSERT_TRUE(testing::Await(
      kTimeout, [&] { return Client(cluster.endpoint(2)).Put("old", "cluster", kTimeout).ok(); }));
  ASSERT_EQ(cluster.AddVoter(kTimeout), 4);
  ASSERT_EQ(cluster.AddVoter(kTimeout), 5);
  for (const int node : {0, 1, 4, 5}) {
    SCOPED_TRACE(node);  // 0 is the balancer.
    EXPECT_THAT(AwaitRead(cluster.endpoint(node), "old").kvs(), IsEmpty());
    EXPECT_THAT(load.Verify(cluster.endpoint(node)), IsEmpty());
  }

  // A flag that was left in place has no effect.
  RestartFirstNode(cluster, {kForceFlag});
  EXPECT_EQ(MemberCount(cluster.endpoint(1)), 3);
  EXPECT_EQ(AwaitRead(cluster.endpoint(1), "last").header().revision(),
            recovered.header().revision());

  // A flag that is set again is rejected while another member runs.
  RestartFirstNode(cluster, {});
  EXPECT_EQ(MemberCount(cluster.endpoint(1)), 3);
  RestartFirstNode(cluster, {kForceFlag});
  EXPECT_EQ(cluster.process(1).WaitForExit(kTimeout), 1);
  EXPECT_THAT(cluster.LogOf(1), HasSubstr("is still running"));

  // The same directory survives a second disaster.
  for (const int node : {4, 5}) cluster.KillNode(node);
  cluster.StartNode(1, {kForceFlag});
  EXPECT_EQ(MemberCount(cluster.endpoint(1)), 1);
  EXPECT_THAT(load.Verify(cluster.endpoint(1)), IsEmpty());
}

TEST(DisasterRecoveryTest, RecoverRejectsTargetInsideWalDir) {
  const testing::TempDir source;
  const testing::TempDir wal_dir;
  fs::create_directory_symlink(wal_dir.path(), source / "log");
  for (const char* target : {"--data-dir", "--snapshot"}) {
    const ProcessResult result = testing::RunToCompletion(
        {{Program("synodctl"), "recover", source.path(), target, wal_dir / "new"}}, kTimeout);
    EXPECT_THAT(result.error, HasSubstr("never modified")) << target;
  }
}

// Tier: default
TEST(DisasterRecoveryTest, RecoverKeepsAuthEnableAsLastWrite) {
  Cluster cluster({.node_flags = {"--bcrypt-cost=4"}});
  const testing::TempDir dir;
  const std::string source = cluster.data_dir(1);
  EXPECT_THAT(Synodctl(cluster, 0, {"recover", source, "--dry-run"}).error, HasSubstr("in use"));
  ASSERT_NO_FATAL_FAILURE(KillThirdNode(cluster));
  MustRun(cluster, 2, {"put", "last", "write"});
  MustRun(cluster, 2, {"user", "add", "root:secret"});
  MustRun(cluster, 2, {"user", "grant-role", "root", "root"});
  MustRun(cluster, 2, {"auth", "enable"});
  KillRemainingNodes(cluster);

  EXPECT_THAT(Synodctl(cluster, 0, {"recover", source, "--snapshot", source + "/a.db"}).error,
              HasSubstr("never modified"));
  EXPECT_THAT(Synodctl(cluster, 0, {"recover", source, "--data-dir", cluster.data_dir(2)}).error,
              HasSubstr("is not empty"));
  for (const char* target : {"--data-dir", "--snapshot"}) {
    for (const std::string& unusable : {cluster.data_dir(2), std::string("/proc/synod")}) {
      EXPECT_EQ(Synodctl(cluster, 0, {"recover", source, "--dry-run", target, unusable}).exit_code,
                1);
    }
    EXPECT_THAT(MustRun(cluster, 0, {"recover", source, "--dry-run", target, dir / "new"}),
                HasSubstr("can be written"));
    EXPECT_TRUE(fs::is_empty(dir.path()));
  }
  // The leader's log holds the write too.
  EXPECT_THAT(MustRun(cluster, 0, {"recover", cluster.data_dir(2), "--snapshot", dir / "a.db"}),
              HasSubstr("Authentication: enabled"));
  EXPECT_THAT(MustRun(cluster, 0, {"recover", source, "--data-dir", dir / "new"}),
              HasSubstr("Authentication: enabled"));

  const Endpoint as_root(cluster.node_address(1), {.user = "root", .password = "secret"});
  fs::remove_all(source);
  fs::rename(dir / "new", source);
  cluster.StartNode(1);
  EXPECT_THAT(AwaitRead(as_root, "last").kvs(), SizeIs(1));
  ExpectPasswordRequired(as_root);

  cluster.RestoreFrom(dir / "a.db");
  EXPECT_THAT(AwaitRead(as_root, "last").kvs(), SizeIs(1));
  ExpectPasswordRequired(as_root);

  // A voter counts as running even if it does not complete the handshake.
  cluster.KillNode(1);
  fs::remove_all(source);
  fs::rename(cluster.data_dir(2), source);
  {
    const testing::DelayProxy listener(
        std::stoi(cluster.peer_address(3).substr(sizeof "127.0.0.1")), testing::FreePorts(1)[0]);
    cluster.StartNode(1, {kForceFlag});
    EXPECT_EQ(cluster.process(1).WaitForExit(kTimeout), 1);
    EXPECT_THAT(cluster.LogOf(1), HasSubstr("is still running"));
  }

  // An empty directory must not become an empty cluster.
  fs::remove_all(source);
  fs::create_directory(source);
  cluster.StartNode(1, {kForceFlag});
  EXPECT_EQ(cluster.process(1).WaitForExit(kTimeout), 1);
  EXPECT_TRUE(fs::is_empty(source));
}

std::vector<std::string> ListFiles(const std::string& dir) {
  std::vector<std::string> files;
  for (const auto& entry : fs::directory_iterator(dir)) files.push_back(entry.path());
  std::ranges::sort(files);
  return files;
}

TEST(BackupTest, ScheduledBackupsContainAcknowledgedWritesAndAreRotated) {
  Cluster cluster({.security = kTlsAndAuth, .allow_sync_delays = true});
  ASSERT_TRUE(cluster.MoveLeader(1, kTimeout));
  cluster.SetSyncDelay(3, absl::Milliseconds(300));  // Node 3 applies every write late.
  const testing::TempDir dir;
  testing::WriteFile(dir / "password", "secret\n");
  for (const int node : {3, 0, 0}) {
    const Endpoint endpoint = cluster.endpoint(node);
    const std::string value = absl::StrCat("written at ", absl::ToUnixNanos(absl::Now()));
    ASSERT_TRUE(Client(cluster.endpoint(1)).Put("key", value, kTimeout).ok());
    const ProcessResult result = testing::RunToCompletion(
        {.argv = {Program("synodctl"), "snapshot", "save", "--dir", dir / "backups", "--keep=2"},
         .environment = {{"SYNODCTL_ENDPOINTS", endpoint.address},
                         {"SYNODCTL_CACERT", endpoint.credentials.ca_file},
                         {"SYNODCTL_CERT", endpoint.credentials.cert_file},
                         {"SYNODCTL_KEY", endpoint.credentials.key_file},
                         {"SYNODCTL_USER", "root"},
                         {"SYNODCTL_PASSWORD_FILE", dir / "password"}}},
        kTimeout);
    ASSERT_EQ(result.exit_code, 0) << result.error;
    EXPECT_TRUE(absl::StrContains(testing::ReadFile(ListFiles(dir / "backups").back()), value));
  }
  EXPECT_THAT(ListFiles(dir / "backups"), SizeIs(2));
  cluster.SetSyncDelay(3, absl::ZeroDuration());
}

TEST(BackupTest, FailsWithoutQuorumUnlessForced) {
  Cluster cluster({});
  const testing::TempDir dir;
  std::vector<std::string> save = {"snapshot", "save", "--dir", dir.path(), "--keep=1", "--force"};
  const ProcessResult with_quorum = Synodctl(cluster, 1, save);
  EXPECT_EQ(with_quorum.exit_code, 0);
  EXPECT_THAT(with_quorum.error, Not(HasSubstr("quorum")));
  const std::vector<std::string> good_backups = ListFiles(dir.path());
  for (const int node : {2, 3}) cluster.KillNode(node);

  save.pop_back();
  for (const int node : {1, 0}) {
    const ProcessResult result = Synodctl(cluster, node, save);
    EXPECT_EQ(result.exit_code, 2);
    EXPECT_THAT(result.error, HasSubstr("no quorum"));
    EXPECT_EQ(ListFiles(dir.path()), good_backups);
  }
  save.emplace_back("--force");
  const ProcessResult forced = Synodctl(cluster, 0, save);
  EXPECT_EQ(forced.exit_code, 0) << forced.error;
  EXPECT_THAT(forced.error, HasSubstr("taken without a quorum"));
  EXPECT_THAT(ListFiles(dir.path()),
              ::testing::ElementsAre(good_backups.at(0), ::testing::EndsWith(".stale.db")));
}

}  // namespace
}  // namespace synod::e2e
