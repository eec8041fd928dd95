// Tests that a shard stops if an operator's mistake makes it contradict the others, and the ways to
// get its keys back.
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <filesystem>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "tests/e2e/sharding/calls.h"
#include "tests/e2e/support/etcd.h"
#include "tests/support/await.h"
#include "tests/support/process/http_get.h"
#include "tests/support/process/tcp_ports.h"

namespace synod::e2e::calls {
namespace {

using ::testing::HasSubstr;

// Returns the value of `key`, or the first error that is not transient.
std::string ValueOrError(const Endpoint& endpoint, const std::string& key) {
  Client client(endpoint);
  etcdserverpb::RangeResponse response;
  grpc::Status status;
  testing::Await(kTimeout, [&] {
    status = client.Get(key, Read::kLinearizable, kTimeout, &response);
    return status.error_code() != grpc::StatusCode::UNAVAILABLE;
  });
  if (!status.ok()) return CodeAndMessage(status);
  return response.kvs().empty() ? "missing" : response.kvs(0).value();
}

auto IsStoppedBecause(const std::string& cause) {
  return FailsWith(grpc::DATA_LOSS, "has stopped because " + cause);
}
auto IsRolledBack() {
  return IsStoppedBecause("its data has been rolled back");
}

bool AwaitStop(const Endpoint& endpoint, const std::string& key) {
  return testing::Await(kTimeout, [&] { return ValueOrError(endpoint, key).starts_with("15 "); });
}

void ExpectDiagnosis(const ShardedCluster& cluster, const std::string& text) {
  testing::ProcessResult result;
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    result = cluster.Ctl({"doctor"});
    return result.output.find(text) != std::string::npos;
  })) << result.output;
  EXPECT_EQ(result.exit_code, 5);
  EXPECT_THAT(result.output, HasSubstr("recovery.md"));
}

// Listens on a loopback port, and fills the backlog with a connection of its own.
class FullListener {
 public:
  explicit FullListener(int port) {
    const int enabled = 1;
    setsockopt(listener_, SOL_SOCKET, SO_REUSEADDR, &enabled, sizeof(enabled));
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_port = htons(static_cast<uint16_t>(port));
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    const auto* const generic = reinterpret_cast<const sockaddr*>(&address);
    EXPECT_EQ(bind(listener_, generic, sizeof(address)), 0);
    EXPECT_EQ(listen(listener_, 0), 0);
    EXPECT_TRUE(connect(client_, generic, sizeof(address)) == 0 || errno == EINPROGRESS);
  }
  FullListener(const FullListener&) = delete;
  FullListener& operator=(const FullListener&) = delete;
  ~FullListener() {
    close(client_);
    close(listener_);
  }

 private:
  const int listener_ = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  const int client_ = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
};

// Tier: default
TEST(ContradictionTest, ShardStopsAfterRollback) {
  ShardedCluster cluster;
  Cluster& shard = cluster.shard("s1");
  ASSERT_TRUE(cluster.Move("/app", "s1"));
  RevisionOfPut(cluster.client(), "/app/k", "old");
  shard.CopyData();
  RevisionOfPut(cluster.client(), "/app/k", "new");
  cluster.ListShards();  // The root has seen the write.

  shard.SwapDataWithCopy();
  EXPECT_THAT(ValueOrError(shard.endpoint(1), "/app/k"), IsRolledBack());
  EXPECT_THAT(ValueOrError(cluster.endpoint(), "/app/k"), IsRolledBack());
  EXPECT_THAT(Try(cluster.client(), kPut, PutOf("/app/k")), IsRolledBack());
  EXPECT_THAT(
      CodeAndMessage(cluster.client().Watch("/app", 0, kTimeout, [](auto&) { return true; })),
      IsRolledBack());
  EXPECT_EQ(Try(cluster.client(), kPut, PutOf("/root")), "0 ");
  ExpectDiagnosis(cluster, "shard s1: stopped because its data has been rolled back");
  EXPECT_THAT(cluster.Ctl({"alarm", "list"}).output, HasSubstr("alarm:STOPPED shard:s1"));
  EXPECT_NE(cluster.Ctl({"alarm", "disarm"}).exit_code, 0);
  const auto alarms = Do(cluster.client(), &etcdserverpb::Maintenance::Stub::Alarm, {}).alarms();
  ASSERT_EQ(alarms.size(), 1);
  EXPECT_EQ(alarms[0].alarm(), etcdserverpb::CORRUPT);
  EXPECT_NE(cluster.Ctl({"--shard=s1", "endpoint", "health"}).exit_code, 0);
  EXPECT_EQ(testing::HttpGet(shard.metrics_address(1), "/health").status, 503);
  std::string backup;
  EXPECT_THAT(CodeAndMessage(cluster.client().Snapshot(kTimeout, &backup)),
              HasSubstr("has stopped"));

  shard.SwapDataWithCopy();
  EXPECT_EQ(ValueOrError(cluster.endpoint(), "/app/k"), "new");
  EXPECT_TRUE(testing::Await(kTimeout, [&] { return cluster.Ctl({"doctor"}).exit_code == 0; }));
}

TEST(ContradictionTest, RootReadsNoKeysFromShardMemberWithCorruptAlarm) {
  ShardedCluster cluster({.cluster = {.nodes = 1}, .shard_nodes = 1});
  ASSERT_TRUE(cluster.Move("/app", "s1"));
  RevisionOfPut(cluster.client(), "/app/k", "v");
  const auto spanning_read = RangeOf("/", "0");
  EXPECT_EQ(Try(cluster.client(), kRange, spanning_read), "0 ");

  Client member(cluster.shard("s1").endpoint(1));
  etcdserverpb::StatusResponse status;
  ASSERT_TRUE(member.MemberStatus(kTimeout, &status).ok());
  etcdserverpb::AlarmResponse response;
  ASSERT_TRUE(member
                  .Alarm(etcdserverpb::AlarmRequest::ACTIVATE, status.header().member_id(),
                         etcdserverpb::CORRUPT, kTimeout, &response)
                  .ok());
  std::string result;
  testing::Await(kTimeout,
                 [&] { return (result = Try(cluster.client(), kRange, spanning_read)) != "0 "; });
  EXPECT_THAT(result, HasSubstr("has a CORRUPT alarm"));
}

// The shard cannot know of the rollback while the root is down, and its writes hide the revisions
// that it has lost.
TEST(ContradictionTest, ShardStopsAfterRollbackDuringOutageOfRoot) {
  ShardedCluster cluster({.cluster = {.nodes = 1, .security = kTlsAndAuth}, .shard_nodes = 3});
  Cluster& shard = cluster.shard("s1");
  ASSERT_TRUE(cluster.Move("/app", "s1"));
  shard.CopyData();
  ASSERT_TRUE(cluster.AdvanceCheckpoint("s1", "/app/k"));
  const int64_t lost_revision = RevisionOfGet(cluster.client(), "/app/k");
  cluster.root().KillNode(1);
  shard.SwapDataWithCopy();
  ASSERT_EQ(ValueOrError(shard.endpoint(1), "/app/k"), "missing");
  EXPECT_THAT(shard.LogOf(1), HasSubstr("serving without a check for a rollback"));
  Client client(shard.endpoint(1));
  while (RevisionOfPut(client, "/app/other") <= lost_revision && !HasFailure()) {
  }
  cluster.root().StartNode(1);
  EXPECT_TRUE(AwaitStop(shard.endpoint(2), "/app/k"));
}

TEST(ContradictionTest, RootKeepsItsCopyIfShardLacksRange) {
  ShardedCluster cluster;
  RevisionOfPut(cluster.client(), "/app/k", "moved");
  cluster.shard("s1").CopyData();
  ASSERT_TRUE(cluster.Move("/app", "s1"));
  cluster.shard("s1").SwapDataWithCopy();
  EXPECT_THAT(ValueOrError(cluster.endpoint(), "/app/k"), IsRolledBack());

  const int64_t final_revision = cluster.Map().ranges(0).final_revision();
  RevisionOfPut(cluster.client(), "/root");
  EXPECT_THAT(CodeAndMessage(cluster.client().Compact(final_revision + 1, kTimeout)),
              HasSubstr("has stopped"));
  ExpectDiagnosis(cluster, "shard s1: stopped");
  EXPECT_EQ(cluster.Map().ranges(0).phase(), shardpb::Range::MOVED);
}

TEST(ContradictionTest, ShardFromBeforeItsAdditionServesNoOne) {
  ShardedCluster cluster(
      {.cluster = {.nodes = 1, .security = {.auth = true}}, .add_shards = false});
  cluster.shard("s1").CopyData();
  ASSERT_TRUE(cluster.AddShard("s1").ok());
  ASSERT_TRUE(cluster.Move("/app", "s1"));
  RevisionOfPut(cluster.client(), "/app/k");
  cluster.shard("s1").SwapDataWithCopy();
  ASSERT_THAT(ValueOrError(Endpoint(cluster.endpoint().address), "/app/k"),
              FailsWith(grpc::DATA_LOSS, "rolled back"));
  ExpectDiagnosis(cluster, "shard s1: stopped because its data has been rolled back");
}

enum class CopyTime { kBeforeFirstShard, kBeforeMove, kAfterMove };

class RootRollbackTest : public ::testing::TestWithParam<CopyTime> {};

TEST_P(RootRollbackTest, RootStopsAndShardContinues) {
  ShardedCluster cluster(
      {.cluster = {.nodes = 1, .security = {.auth = true}}, .add_shards = false});
  Cluster& root = cluster.root();
  RevisionOfPut(cluster.client(), "/app/k", "old");
  if (GetParam() == CopyTime::kBeforeFirstShard) root.CopyData();
  ASSERT_TRUE(cluster.AddShard("s1").ok());
  if (GetParam() == CopyTime::kBeforeMove) root.CopyData();
  ASSERT_TRUE(cluster.Move("/app", "s1"));
  if (GetParam() == CopyTime::kAfterMove) {
    root.CopyData();
    ASSERT_TRUE(cluster.AdvanceCheckpoint("s1", "/app/other"));
  }
  if (GetParam() == CopyTime::kBeforeFirstShard) {
    cluster.StartShard("s2");
    ASSERT_TRUE(cluster.AddShard("s2").ok());
    ASSERT_TRUE(cluster.RemoveShard("s2").ok());  // Replaces the key of the tokens.
  }
  RevisionOfPut(cluster.client(), "/app/k", "new");

  root.SwapDataWithCopy();
  // Without a map, the root learns of its shard only when that calls.
  if (GetParam() == CopyTime::kBeforeFirstShard) {
    ASSERT_TRUE(AwaitStop(root.endpoint(1), "/app/k"));
  }
  EXPECT_THAT(ValueOrError(root.endpoint(1), "/app/k"), IsRolledBack());
  ExpectDiagnosis(cluster, "stopped because its data has been rolled back");
  // The root may have old users or an old token key, so logins must avoid it although it responds.
  EXPECT_EQ(ValueOrError(cluster.endpoint(), "/app/k"), "new");
  EXPECT_THAT(ValueOrError(cluster.endpoint(), "/root"), IsRolledBack());
  std::string backup;
  EXPECT_THAT(CodeAndMessage(cluster.client().Snapshot(kTimeout, &backup)), IsRolledBack());
  EXPECT_EQ(testing::HttpGet(root.admin_address(), "/health").status, 503);
  EXPECT_THAT(cluster.Ctl({"shard", "list"}).error, HasSubstr("shard root has stopped"));

  root.SwapDataWithCopy();
  EXPECT_EQ(ValueOrError(cluster.endpoint(), "/root"), "missing");

  // Without the current volume of the root, the operator recovers all shards.
  cluster.shard("s1").StopNodes();
  const testing::TempDir directory;
  const testing::ProcessResult result =
      cluster.Ctl({"recover", root.copy_dir(1), cluster.shard("s1").data_dir(1),
                   "--snapshot=" + directory / "recovered.db"});
  EXPECT_THAT(result.output + result.error, HasSubstr("lacks acknowledged writes of shard root"));
  root.RestoreFrom(directory / "recovered.db");
  EXPECT_EQ(ValueOrError(root.endpoint(1), "/app/k"), "new");
}

INSTANTIATE_TEST_SUITE_P(All, RootRollbackTest,
                         ::testing::Values(CopyTime::kBeforeFirstShard, CopyTime::kBeforeMove,
                                           CopyTime::kAfterMove));

TEST(ContradictionTest, RootStopsAfterRollbackOfLeases) {
  ShardedCluster cluster;
  ASSERT_TRUE(cluster.Move("/app", "s1"));
  cluster.root().CopyData();
  int64_t lease = 0;
  ASSERT_TRUE(cluster.AdvanceCheckpoint(
      "s1", [&] { return cluster.client().LeaseGrant(++lease, 600, kTimeout); }));
  cluster.root().SwapDataWithCopy();
  EXPECT_THAT(ValueOrError(cluster.root().endpoint(1), "/root"), IsRolledBack());
}

class CopyOfRootTest : public ::testing::TestWithParam<int> {};

TEST_P(CopyOfRootTest, ExitsAndOriginalContinues) {
  ShardedCluster cluster({.cluster = {.nodes = GetParam()}, .shard_nodes = 1});
  Cluster& root = cluster.root();
  ASSERT_TRUE(cluster.Move("/app", "s1"));
  ASSERT_TRUE(cluster.client().LeaseGrant(1, 600, kTimeout).ok());
  Do(cluster.client(), kPut, PutOf("/app/lock", "held", 1));
  // A follower's log can have gaps, so only a flush ensures that the copy has the shard map.
  Client member(root.endpoint(1));
  ASSERT_EQ(ValueOrError(root.endpoint(1), "/root"), "missing");
  Do(member, &etcdserverpb::Maintenance::Stub::Defragment, {});
  root.CopyData();

  const std::vector<int> ports = testing::FreePorts(2);
  const testing::TempDir directory;
  const bool is_paused = GetParam() == 1;  // Only the copy of a single member has a quorum.
  if (is_paused) root.process(1).Signal(SIGSTOP);
  testing::Process copy(
      {{Program("synod-node"), "--name=n1", "--data-dir=" + root.copy_dir(1),
        "--listen-client-urls=http://" + testing::Loopback(ports[0]),
        "--listen-peer-urls=http://" + testing::Loopback(ports[1]),
        "--initial-advertise-peer-urls=" + root.peer_url(1),
        "--initial-cluster=n1=" + root.peer_url(1), "--initial-cluster-token=e2e"}},
      directory / "copy.log");
  if (is_paused) {
    EXPECT_TRUE(testing::Await(kTimeout, [&] {
      return testing::ReadFile(directory / "copy.log").find("may be a copy") != std::string::npos;
    }));
    root.process(1).Signal(SIGCONT);
  }
  EXPECT_EQ(copy.WaitForExit(kTimeout), 1);
  EXPECT_THAT(testing::ReadFile(directory / "copy.log"),
              HasSubstr("is a copy of the member that is running at"));

  EXPECT_EQ(ValueOrError(cluster.endpoint(), "/app/lock"), "held");
  EXPECT_EQ(ValueOrError(cluster.endpoint(), "/root"), "missing");
}

INSTANTIATE_TEST_SUITE_P(Members, CopyOfRootTest, ::testing::Values(1, 3));

TEST(ContradictionTest, OperatorConfirmsThatRootHasMovedFromSilentAddress) {
  ShardedCluster cluster;
  Cluster& root = cluster.root();
  ASSERT_TRUE(cluster.Move("/app", "s1"));
  root.KillNode(1);
  const std::string old_address = root.node_address(1);
  const FullListener listener(std::stoi(old_address.substr(old_address.find(':') + 1)));

  const std::string address = testing::Loopback(testing::FreePorts(1)[0]);
  const testing::TempDir directory;
  const auto confirm = [&](const std::string& url) {
    return testing::Command{{Program("synod-node"), "--name=n1", "--data-dir=" + root.data_dir(1),
                             "--listen-client-urls=http://" + address,
                             "--listen-peer-urls=" + root.peer_url(1),
                             "--initial-advertise-peer-urls=" + root.peer_url(1),
                             "--initial-cluster=n1=" + root.peer_url(1),
                             "--initial-cluster-token=e2e", "--confirm-root-moved=" + url}};
  };
  {
    // The flag of an earlier move confirms nothing.
    const testing::Process waiting(confirm("http://earlier.invalid:2379"), directory / "wait.log");
    EXPECT_TRUE(testing::Await(kTimeout, [&] {
      return absl::StrContains(testing::ReadFile(directory / "wait.log"),
                               "--confirm-root-moved=" + root.client_url(1));
    }));
  }
  const testing::Process moved(confirm(root.client_url(1) + "/"), directory / "moved.log");
  Endpoint endpoint = root.endpoint(1);
  endpoint.address = address;
  EXPECT_TRUE(
      testing::Await(kTimeout, [&] { return ValueOrError(endpoint, "/root") == "missing"; }));
}

TEST(ContradictionTest, OldShardStopsOnceRootHasBeenRestored) {
  ShardedCluster cluster;
  Cluster& root = cluster.root();
  ASSERT_TRUE(cluster.Move("/app", "s1"));
  RevisionOfPut(cluster.client(), "/app/k", "saved");
  const std::string backup = root.SaveBackup();
  RevisionOfPut(cluster.client(), "/app/k", "lost");
  root.RestoreFrom(backup);
  const Endpoint old_shard = cluster.shard("s1").endpoint(1);
  ASSERT_TRUE(AwaitStop(old_shard, "/app/k"));
  EXPECT_THAT(ValueOrError(old_shard, "/app/k"), IsStoppedBecause("another cluster has replaced"));

  root.KillNode(1);
  const Endpoint balancer = root.StartOtherBalancer({old_shard.address});
  ASSERT_TRUE(AwaitStop(balancer, "/app/k"));
  root.StartNode(1);
  EXPECT_TRUE(
      testing::Await(kTimeout, [&] { return ValueOrError(balancer, "/app/k") == "saved"; }));
}

TEST(ContradictionTest, ShardResumesWhenItsRootReturns) {
  ShardedCluster cluster;
  ASSERT_TRUE(cluster.Move("/app", "s1"));
  RevisionOfPut(cluster.client(), "/app/k", "value");
  std::filesystem::create_directory(cluster.root().copy_dir(1));
  cluster.root().SwapDataWithCopy();  // The root starts without its volume.
  const Endpoint shard = cluster.shard("s1").endpoint(1);
  ASSERT_TRUE(AwaitStop(shard, "/app/k"));
  cluster.root().SwapDataWithCopy();
  EXPECT_TRUE(testing::Await(kTimeout, [&] { return ValueOrError(shard, "/app/k") == "value"; }));
}

class ReusedRootAddressTest : public ::testing::TestWithParam<int> {};

// The root is down. Its first address passes to the shard, and its second to an unrelated cluster.
TEST_P(ReusedRootAddressTest, ShardKeepsServing) {
  ShardedCluster cluster({.cluster = {.nodes = GetParam()}, .shard_nodes = 1});
  Cluster& root = cluster.root();
  Cluster& shard = cluster.shard("s1");
  const Cluster& unrelated = cluster.StartShard("unrelated");
  ASSERT_TRUE(cluster.Move("/app", "s1"));
  RevisionOfPut(cluster.client(), "/app/k", "value");
  for (const int node : root.members()) root.KillNode(node);
  const auto port_of = [](const std::string& address) {
    return std::stoi(address.substr(address.find(':') + 1));
  };
  const testing::DelayProxy first(port_of(root.node_address(1)), port_of(shard.node_address(1)));
  std::optional<testing::DelayProxy> second;
  if (GetParam() > 1)
    second.emplace(port_of(root.node_address(2)), port_of(unrelated.node_address(1)));

  // A member that starts completes a check of the root's addresses before it serves.
  shard.KillNode(1);
  shard.StartNode(1);
  EXPECT_EQ(ValueOrError(shard.endpoint(1), "/app/k"), "value");
}

INSTANTIATE_TEST_SUITE_P(RootMembers, ReusedRootAddressTest, ::testing::Values(1, 3));

TEST(ContradictionTest, RootWithoutAuthenticationStopsAfterRollbackToBeforeFirstShard) {
  ShardedCluster cluster({.cluster = {.nodes = 3}, .shard_nodes = 1, .add_shards = false});
  cluster.root().CopyData();
  ASSERT_TRUE(cluster.AddShard("s1").ok());
  ASSERT_TRUE(cluster.Move("/app", "s1"));
  cluster.root().SwapDataWithCopy();
  EXPECT_TRUE(AwaitStop(cluster.root().endpoint(1), "/app/k"));
}

TEST(ContradictionTest, ForeignServerIsNoShardAndNoEvidence) {
  ShardedCluster cluster({.add_shards = false});
  const Etcd etcd;
  ASSERT_TRUE(etcd.AwaitServing());
  const std::string shard = cluster.shard("s1").node_address(1);
  const testing::ProcessResult result = cluster.Ctl(
      {"shard", "add", "s1", absl::StrCat("--shard-endpoints=", shard, ",", etcd.address())});
  EXPECT_THAT(result.error,
              HasSubstr("not those of a balancer or etcd; check http://" + etcd.address()));

  // An endpoint that is down cannot be checked, and another server may take its port later.
  const int port = testing::FreePorts(1)[0];
  RunShardedCtl(cluster, {"shard", "add", "s1",
                          absl::StrCat("--shard-endpoints=", shard, ",", testing::Loopback(port))});
  const testing::DelayProxy foreign(port,
                                    std::stoi(etcd.address().substr(etcd.address().find(':') + 1)));
  ASSERT_TRUE(cluster.Move("/app", "s1"));
  cluster.shard("s1").process(1).Signal(SIGSTOP);
  std::jthread resume([&] {
    // The check has tried the foreign server by then.
    testing::Await(kTimeout, [&] {
      return testing::HttpGet(cluster.root().metrics_address(1), "/metrics")
                 .body.find(R"(code="UNIMPLEMENTED",kind="identify"} 3)") != std::string::npos;
    });
    cluster.shard("s1").process(1).Signal(SIGCONT);
  });
  EXPECT_THAT(CodeAndMessage(cluster.RemoveShard("s1", /*discard_data=*/true)),
              FailsWith(grpc::FAILED_PRECONDITION, "is still running"));
}

TEST(ContradictionTest, DiscardNamesCompactedCopy) {
  ShardedCluster cluster;
  ASSERT_TRUE(cluster.Move("/app", "s1"));
  cluster.shard("s1").KillNode(1);
  RevisionOfPut(cluster.client(), "/root");
  const int64_t revision = RevisionOfPut(cluster.client(), "/root");
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    cluster.client().Compact(revision, absl::Seconds(3));  // Takes effect only in the root.
    return cluster.ListShards().report().compact_revision() == revision;
  }));
  EXPECT_THAT(cluster.Ctl({"shard", "remove", "s1", "--discard-data", "--dry-run"}).error,
              HasSubstr("Shard root still has a copy"));
}

TEST(ContradictionTest, ShardThatAcceptsConnectionsIsDiscardedOnlyByForce) {
  ShardedCluster cluster;
  ASSERT_TRUE(cluster.Move("/app", "s1"));
  Cluster& shard = cluster.shard("s1");
  shard.process(1).Signal(SIGSTOP);
  EXPECT_THAT(cluster.Ctl({"shard", "remove", "s1", "--discard-data"}).error,
              HasSubstr(shard.client_url(1) + " accepts connections"));
  RunShardedCtl(cluster, {"shard", "remove", "s1", "--discard-data", "--force"});
  shard.process(1).Signal(SIGCONT);
  EXPECT_TRUE(AwaitStop(shard.endpoint(1), "/app/k"));
}

TEST(ContradictionTest, ShardThatCannotBeProbedIsDiscardedOnlyByForce) {
  ShardedCluster cluster;
  Cluster& shard = cluster.shard("s1");
  ASSERT_TRUE(cluster.Move("/app", "s1"));
  shard.KillNode(1);
  // A listener with a full backlog drops connection attempts, like a network partition.
  const std::string address = shard.node_address(1);
  const FullListener listener(std::stoi(address.substr(address.find(':') + 1)));
  EXPECT_THAT(cluster.Ctl({"shard", "remove", "s1", "--discard-data"}).error,
              HasSubstr(shard.client_url(1) + " cannot be reached; add --force"));
  EXPECT_EQ(cluster.Map().shards_size(), 2);
}

// These are the steps of docs/operating/recovery.md.
TEST(ContradictionTest, DiscardedShardIsRestoredFromBackupOrFromItsDisk) {
  ShardedCluster cluster({.shards = 2});
  Cluster& shard = cluster.shard("s1");
  RevisionOfPut(cluster.client(), "/app/k", "moved");
  ASSERT_TRUE(cluster.Move("/app", "s1"));
  RevisionOfPut(cluster.client(), "/app/k", "saved");
  const std::string backup = cluster.root().SaveBackup();
  RevisionOfPut(cluster.client(), "/app/k", "newest");
  const std::vector<std::string> discard = {"shard", "remove", "s1", "--discard-data"};
  EXPECT_THAT(cluster.Ctl(discard).error, HasSubstr("is still running"));

  shard.KillNode(1);
  const testing::ProcessResult result = cluster.Ctl(discard);
  ASSERT_EQ(result.exit_code, 0) << result.error;
  EXPECT_THAT(result.error, HasSubstr("loses all keys with the prefix /app"));
  EXPECT_THAT(result.error, HasSubstr("Shard root still has 1 key of revision"));
  const testing::TempDir directory;
  RunShardedCtl(cluster, {"undo", "/app", "--prefix", "--from=" + backup, "--apply",
                          "--save-plan=" + directory / "first.plan"});
  EXPECT_EQ(ValueOrError(cluster.endpoint(), "/app/k"), "saved");

  shard.StartNode(1);
  EXPECT_THAT(ValueOrError(shard.endpoint(1), "/app/k"), IsStoppedBecause("it has been removed"));
  shard.StopNodes();
  const std::string recovered = directory / "s1.db";
  RunShardedCtl(cluster, {"recover", shard.data_dir(1), "--shard-only", "--snapshot=" + recovered});
  const std::string plan = directory / "second.plan";
  RunShardedCtl(cluster,
                {"undo", "/app", "--prefix", "--from=" + recovered, "--save-plan=" + plan});
  RunShardedCtl(cluster, {"undo", "--plan=" + plan, "--apply"});
  EXPECT_EQ(ValueOrError(cluster.endpoint(), "/app/k"), "newest");
}

TEST(ContradictionTest, UndoDoesNotApplySnapshotOfAnotherCluster) {
  Cluster other({.nodes = 1});
  ASSERT_TRUE(Client(other.endpoint()).Put("/app/foreign", "", kTimeout).ok());
  ShardedCluster cluster({.shards = 0});
  for (const char* key : {"/root", "/root", "/app/k"}) RevisionOfPut(cluster.client(), key, "own");
  const testing::TempDir directory;
  const testing::ProcessResult result =
      cluster.Ctl({"undo", "/app", "--prefix", "--from=" + other.SaveBackup(), "--apply",
                   "--save-plan=" + directory / "plan"});
  EXPECT_EQ(result.exit_code, 3);
  EXPECT_THAT(result.error, HasSubstr("another cluster"));
  EXPECT_EQ(ValueOrError(cluster.endpoint(), "/app/k"), "own");
}

}  // namespace
}  // namespace synod::e2e::calls
