// Tests --initial-cluster-state=auto and `synodctl member prune` on real processes.
#include <algorithm>
#include <atomic>
#include <filesystem>
#include <string>
#include <thread>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "services/replication/peers/join_call.h"
#include "tests/e2e/operations/auto_cluster.h"
#include "tests/support/await.h"
#include "tests/support/corrupt_value.h"
#include "tests/support/process/http_get.h"

namespace synod::e2e {
namespace {

using ::testing::Contains;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::StartsWith;

std::vector<std::string> FilesIn(const std::string& directory) {
  std::vector<std::string> names;
  for (const auto& entry : std::filesystem::directory_iterator(directory)) {
    names.push_back(entry.path().filename());
  }
  std::ranges::sort(names);
  return names;
}

// Writes and reads back one new key after another, without retries. Any error fails the test.
class StrictWriter {
 public:
  StrictWriter(const Endpoint& endpoint, absl::Duration timeout)
      : client_(endpoint), timeout_(timeout), thread_([this] { Run(); }) {}
  ~StrictWriter() {
    is_stopping_ = true;
    thread_.join();
    etcdserverpb::RangeResponse response;
    EXPECT_TRUE(client_.List("key/", Read::kLinearizable, timeout_, &response).ok());
    EXPECT_EQ(response.count(), written_);
  }

 private:
  void Run() {
    while (!is_stopping_) {
      const std::string key = absl::StrCat("key/", written_++);
      grpc::Status status = client_.Put(key, "", timeout_);
      etcdserverpb::RangeResponse response;
      if (status.ok()) status = client_.Get(key, Read::kLinearizable, timeout_, &response);
      ASSERT_TRUE(status.ok()) << key << ": " << status.error_message();
      ASSERT_EQ(response.count(), 1) << key;
      ASSERT_EQ(response.kvs(0).version(), 1) << key;
    }
  }

  Client client_;
  const absl::Duration timeout_;
  int64_t written_ = 0;
  std::atomic<bool> is_stopping_{false};
  std::thread thread_;
};

class SecureAutoJoinTest : public AutoCluster {
 protected:
  SecureAutoJoinTest() : AutoCluster(/*tls=*/true) {}

  void SetUp() override {
    ASSERT_NO_FATAL_FAILURE(Bootstrap());
    ASSERT_NO_FATAL_FAILURE(EnableAuth());
    ASSERT_NO_FATAL_FAILURE(StartBalancer());
  }

  void MoveLeader(int node) {
    const std::string id = absl::StrCat(absl::Hex(MemberId(node)));
    ASSERT_TRUE(testing::Await(kTimeout, [&] {
      return std::ranges::any_of(initial_members_, [&](int leader) {
        return Ctl(leader, {"move-leader", id}).exit_code == 0;
      });
    }));
  }

  bool BalancerReports(int node) const {
    const std::string address = endpoint(node).address;
    return absl::StrContains(testing::HttpGet(balancer_admin_address(), "/state").body, address) ||
           absl::StrContains(testing::HttpGet(balancer_admin_address(), "/metrics").body, address);
  }

  void ExpectRetiredAndForgotten(int node) {
    EXPECT_EQ(process(node).WaitForExit(kTimeout), 0);
    EXPECT_THAT(FilesIn(data_dir(node)), ElementsAre("removed", StartsWith("removed-")));
    EXPECT_TRUE(testing::Await(kTimeout, [&] { return !BalancerReports(node); }));
  }
};

TEST_F(SecureAutoJoinTest, ReplacesLostDiskAndScalesUnderLoad) {
  const StrictWriter writer(endpoint(kBalancer), kTimeout);
  const uint64_t old_id = MemberId(2);
  ASSERT_NO_FATAL_FAILURE(MoveLeader(2));
  Wipe(2);
  Start(2);
  ASSERT_TRUE(AwaitReady({2}));
  EXPECT_NE(MemberId(2), old_id);
  EXPECT_THAT(MemberNames(2), ElementsAre("n1", "n2", "n3"));

  // A new node may or may not be listed in its own --initial-cluster.
  Start(4);
  Start(5, {{"--initial-cluster", InitialCluster({1, 2, 3, 4, 5})}});
  Start(6, {{"--read-replica", "true"}});
  ASSERT_TRUE(AwaitReady({4, 5, 6}));
  EXPECT_THAT(MemberNames(6), ElementsAre("n1", "n2", "n3", "n4", "n5", "n6*"));
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return BalancerReports(4) && BalancerReports(6); }));
  std::string logs;
  for (int node = 1; node <= 5; ++node) logs += testing::ReadFile(data_dir(node) + ".log");
  EXPECT_THAT(logs,
              ::testing::ContainsRegex(
                  "audit action=AutoJoin outcome=(success|unknown) certificate=[^\n]+ member=n6 "));

  // Prune the leader, a voter that is down, and the read replica.
  ASSERT_NO_FATAL_FAILURE(MoveLeader(4));
  ASSERT_EQ(Stop(5), 0);
  const testing::ProcessResult pruned = Ctl(kBalancer, {"member", "prune", "--keep=n1,n2,n3"});
  ASSERT_EQ(pruned.exit_code, 0) << pruned.error;
  EXPECT_THAT(MemberNames(1), ElementsAre("n1", "n2", "n3"));
  Start(5);
  for (const int node : {4, 5, 6}) ExpectRetiredAndForgotten(node);

  // A supervisor restarts the removed node. Only a new disk lets it join again.
  Start(4);
  ASSERT_TRUE(AwaitLog(4, "idle until stopped"));
  EXPECT_EQ(Probe(4, "/livez"), 200);
  EXPECT_EQ(Probe(4, "/readyz"), 503);
  EXPECT_EQ(Stop(4), 0);
  const testing::ProcessResult repeated = Ctl(kBalancer, {"member", "prune", "--keep=n1,n2,n3"});
  EXPECT_EQ(repeated.exit_code, 0);
  EXPECT_THAT(repeated.output, IsEmpty());
  for (const int node : {4, 5}) {
    std::filesystem::remove_all(data_dir(node));
    Start(node);
  }
  ASSERT_TRUE(AwaitReady({4, 5}));
  EXPECT_THAT(MemberNames(1), ElementsAre("n1", "n2", "n3", "n4", "n5"));

  Start(7, {{"--listen-peer-urls", peer_url(7) + ",http://127.0.0.1:1"}});
  EXPECT_EQ(process(7).WaitForExit(kTimeout), 1);
  EXPECT_TRUE(AwaitLog(7, "--allow-auto-join: requires https in all --listen-peer-urls"));

  // A client's certificate is not accepted on the peer port.
  Start(7, {{"--peer-cert-file", tls_dir() + "/client/node.crt"},
            {"--peer-key-file", tls_dir() + "/client/node.key"}});
  ASSERT_TRUE(AwaitLog(7, "n1 at " + peer_url(1)));
  EXPECT_EQ(MemberNames(1).size(), 5u);
}

using AutoJoinTest = AutoCluster;

TEST_F(AutoJoinTest, BootstrapsOnlyWhenAllInitialMembersArePresentAndEmpty) {
  Start(1);
  Start(2);
  ASSERT_TRUE(AwaitLog(1, "n3 at " + peer_url(3)));
  EXPECT_EQ(Probe(1, "/metrics"), 200);
  EXPECT_EQ(Probe(1, "/livez"), 200);
  EXPECT_EQ(Probe(1, "/readyz"), 503);
  Start(3, {{"--initial-cluster-token", "other"}});
  ASSERT_TRUE(AwaitLog(1, "has a different --initial-cluster"));
  EXPECT_EQ(Stop(3), 0);
  Start(3);
  ASSERT_TRUE(AwaitLog(3, "bootstrapping a cluster"));
  process(3).Kill();
  Start(3);
  ASSERT_TRUE(AwaitReady({1, 2, 3}));

  // Two nodes lose their disks while the third is down.
  ASSERT_TRUE(testing::Await(
      kTimeout, [&] { return std::filesystem::exists(data_dir(3) + "/log/cluster-uuid"); }));
  for (const int node : {1, 2}) Wipe(node);
  process(3).Kill();
  for (const int node : {1, 2}) Start(node);
  ASSERT_TRUE(AwaitLog(1, "n3 at " + peer_url(3)));
  Start(3);
  for (const int node : {1, 2}) {
    EXPECT_TRUE(AwaitLog(node, "no leader has accepted the request"));
    EXPECT_EQ(Stop(node), 0);
    EXPECT_THAT(FilesIn(data_dir(node)), IsEmpty());
  }
}

TEST_F(AutoJoinTest, WipedSoleSeedDoesNotBootstrapSecondCluster) {
  initial_members_ = {1};
  ASSERT_NO_FATAL_FAILURE(Bootstrap());
  for (const int node : {2, 3}) Start(node);
  ASSERT_TRUE(AwaitReady({2, 3}));
  Wipe(1);
  Start(1);
  ASSERT_TRUE(AwaitLog(1, "of an existing cluster still dials this node"));
  Start(1, {{"--initial-cluster", InitialCluster({1, 2})}});
  ASSERT_TRUE(AwaitReady({1}));
  EXPECT_THAT(MemberNames(1), ElementsAre("n1", "n2", "n3"));
}

TEST_F(AutoJoinTest, RejectsJoinsAndPrunesThatAreNotAllowed) {
  initial_members_ = {1};
  ASSERT_NO_FATAL_FAILURE(Bootstrap({{"--allow-auto-join", "false"}}));
  Start(2, {{"--read-replica", "true"}});
  ASSERT_TRUE(AwaitLog(2, "restart it with --allow-auto-join"));
  Start(1);
  ASSERT_TRUE(AwaitReady({2}));
  Start(3, {{"--read-replica", "true"}});
  Start(4, {{"--name", "n2"}});
  EXPECT_TRUE(AwaitLog(3, "raise --max-learners"));
  EXPECT_TRUE(AwaitLog(4, "a member with the same name is running"));
  for (const int node : {3, 4}) EXPECT_EQ(Stop(node), 0);

  EXPECT_THAT(Ctl(1, {"member", "prune", "--keep=n2"}).error, HasSubstr("at least one voter"));
  EXPECT_THAT(Ctl(1, {"member", "prune", "--keep=n1,m2"}).error, HasSubstr("unknown member m2"));
  EXPECT_THAT(MemberNames(1), ElementsAre("n1", "n2*"));
  EXPECT_EQ(Ctl(1, {"member", "prune", "--keep=n1,m2", "--ignore-missing"}).exit_code, 0);
  EXPECT_THAT(MemberNames(1), ElementsAre("n1"));
}

TEST_F(AutoJoinTest, NodeWithAnotherTokenDoesNotReplaceMember) {
  ASSERT_NO_FATAL_FAILURE(Bootstrap());
  const uint64_t id = MemberId(3);
  ASSERT_EQ(Stop(3), 0);
  Start(3, {{"--data-dir", data_dir(4)}, {"--initial-cluster-token", "other"}});
  ASSERT_TRUE(AwaitLog(3, "the member has a different --initial-cluster-token"));
  Start(3);
  ASSERT_TRUE(AwaitReady({3}));
  EXPECT_EQ(MemberId(3), id);
}

TEST_F(AutoJoinTest, PruneDoesNotKeepCorruptVoter) {
  ASSERT_NO_FATAL_FAILURE(Bootstrap());
  ASSERT_EQ(Ctl(3, {"put", "key", "value"}).exit_code, 0);
  ASSERT_EQ(Stop(3), 0);
  ASSERT_NO_FATAL_FAILURE(testing::CorruptStoredValue(data_dir(3) + "/state", "key"));
  Start(3);
  ASSERT_TRUE(AwaitReady({3}));
  ASSERT_NO_FATAL_FAILURE(StartBalancer());
  for (const int via : {3, kBalancer}) {
    ASSERT_TRUE(testing::Await(kTimeout, [&] {
      return absl::StrContains(Ctl(via, {"member", "prune", "--keep=n3", "--timeout=1ms"}).error,
                               "could not be verified");
    }));
  }
  EXPECT_THAT(MemberNames(1), ElementsAre("n1", "n2", "n3"));
  EXPECT_EQ(Ctl(1, {"member", "prune", "--keep=n1,n2"}).exit_code, 0);
}

TEST_F(AutoJoinTest, PruneVerifiesFullyCompactedStore) {
  ASSERT_NO_FATAL_FAILURE(Bootstrap());
  ASSERT_EQ(Ctl(1, {"put", "key", "value"}).exit_code, 0);
  ASSERT_EQ(Ctl(1, {"compaction", "2"}).exit_code, 0);
  EXPECT_EQ(Ctl(1, {"member", "prune", "--keep=n1"}).exit_code, 0);
}

TEST_F(AutoJoinTest, ForceNewClusterKeepsLogInWalDir) {
  initial_members_ = {1};
  const std::string wal_dir = data_dir(1) + "-wal";
  ASSERT_NO_FATAL_FAILURE(Bootstrap({{"--wal-dir", wal_dir}}));
  ASSERT_EQ(Ctl(1, {"put", "key", "value"}).exit_code, 0);
  const uint64_t old_id = MemberId(1);
  process(1).Kill();
  ASSERT_NO_FATAL_FAILURE(Bootstrap({{"--wal-dir", wal_dir}, {"--force-new-cluster", "true"}}));
  EXPECT_NE(MemberId(1), old_id);
  EXPECT_EQ(Ctl(1, {"get", "key"}).output, "key\nvalue\n");
  EXPECT_TRUE(std::filesystem::equivalent(data_dir(1) + "/log", wal_dir));
  EXPECT_THAT(Ctl(1, {"recover", data_dir(1) + "/pre-recovery", "--dry-run"}).output,
              HasSubstr("revision 2"));
}

TEST_F(AutoJoinTest, MembersWithoutTokenFlagStillRequireClusterToken) {
  initial_members_ = {1};
  ASSERT_NO_FATAL_FAILURE(Bootstrap({{"--initial-cluster-token", "ours"}}));
  ASSERT_EQ(Stop(1), 0);
  ASSERT_EQ(Ctl(1, {"recover", data_dir(1), "--data-dir", data_dir(4)}).exit_code, 0);
  ASSERT_NO_FATAL_FAILURE(Bootstrap({{"--data-dir", data_dir(4)}}));
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    return Ctl(1, {"member", "add", "n2", "--peer-urls=" + peer_url(2)}).exit_code == 0;
  }));
  Start(2,
        {{"--initial-cluster", InitialCluster({1, 2})}, {"--initial-cluster-state", "existing"}});
  ASSERT_TRUE(AwaitReady({2}));

  initial_members_ = {2};
  Start(3);
  ASSERT_TRUE(AwaitLog(3, "the member has a different --initial-cluster-token"));
  Start(3, {{"--initial-cluster-token", "ours"}});
  EXPECT_TRUE(AwaitReady({3}));
}

TEST_F(AutoJoinTest, MemberWithDestroyedTokenRejectsJoins) {
  initial_members_ = {1};
  ASSERT_NO_FATAL_FAILURE(Bootstrap({{"--initial-cluster-token", "ours"}}));
  ASSERT_EQ(Stop(1), 0);
  for (const char* name : {"/cluster-token", "/log/cluster-token"})
    testing::WriteFile(data_dir(1) + name, "destroyed");
  ASSERT_EQ(Ctl(1, {"recover", data_dir(1), "--data-dir", data_dir(4)}).exit_code, 0);
  for (const auto& [dir, joiner] : {std::pair(1, 2), std::pair(4, 3)}) {
    ASSERT_NO_FATAL_FAILURE(Bootstrap({{"--data-dir", data_dir(dir)}}));
    Start(joiner);
    ASSERT_TRUE(AwaitLog(joiner, "the member has lost its cluster token"));
    ASSERT_EQ(Stop(1), 0);
  }
  ASSERT_NO_FATAL_FAILURE(Bootstrap({{"--initial-cluster-token", "ours"}}));
  Start(2, {{"--initial-cluster-token", "ours"}});
  EXPECT_TRUE(AwaitReady({2}));
}

TEST_F(AutoJoinTest, PruneFailsWithoutQuorum) {
  ASSERT_NO_FATAL_FAILURE(Bootstrap());
  for (const int node : {2, 3}) process(node).Kill();
  EXPECT_EQ(Ctl(1, {"member", "prune", "--keep=n1,n2,n3", "--timeout=1ms"}).exit_code, 2);
}

TEST_F(AutoJoinTest, MovesDataAsideOnlyAfterTwoVotersConfirmRemoval) {
  ASSERT_NO_FATAL_FAILURE(Bootstrap());
  ASSERT_EQ(Stop(3), 0);
  ASSERT_EQ(Ctl(1, {"member", "prune", "--keep=n1,n2"}).exit_code, 0);
  ASSERT_THAT(MemberNames(1), ElementsAre("n1", "n2"));
  ASSERT_THAT(MemberNames(2), ElementsAre("n1", "n2"));

  // Without its database, the member can ask only its seeds.
  for (const std::string& name : FilesIn(data_dir(3))) {
    if (name != "log") std::filesystem::remove_all(data_dir(3) + "/" + name);
  }
  Start(3, {{"--initial-cluster", InitialCluster({1})}});
  EXPECT_EQ(process(3).WaitForExit(kTimeout), 1);
  EXPECT_TRUE(AwaitLog(3, "keeping the data"));
  ASSERT_THAT(FilesIn(data_dir(3)), Contains("log"));

  Start(3, {{"--initial-cluster", InitialCluster({1, 2})}});
  EXPECT_EQ(process(3).WaitForExit(kTimeout), 0);
  EXPECT_THAT(FilesIn(data_dir(3)), ElementsAre("removed", StartsWith("removed-")));
}

TEST_F(AutoJoinTest, DataOfRemovedMemberIsRecoverableUntilItExpires) {
  initial_members_ = {1};
  ASSERT_NO_FATAL_FAILURE(Bootstrap());
  Start(2, {{"--wal-dir", data_dir(2) + "-wal"}});
  ASSERT_TRUE(AwaitReady({2}));
  ASSERT_EQ(Ctl(2, {"put", "key", "retained"}).exit_code, 0);
  ASSERT_EQ(Ctl(1, {"member", "prune", "--keep=n1"}).exit_code, 0);
  ASSERT_EQ(process(2).WaitForExit(kTimeout), 0);
  Wipe(1);

  const testing::ProcessResult recovered =
      Ctl(1, {"recover", data_dir(2) + "/" + FilesIn(data_dir(2)).back(), "--name=n1",
              "--data-dir=" + data_dir(1), "--initial-advertise-peer-urls=" + peer_url(1)});
  ASSERT_EQ(recovered.exit_code, 0) << recovered.error;
  ASSERT_NO_FATAL_FAILURE(Bootstrap());
  EXPECT_THAT(Ctl(1, {"get", "key"}).output, HasSubstr("retained"));

  Start(2, {{"--removed-data-retention", "1ms"}});
  ASSERT_TRUE(AwaitLog(2, "deleted the data of a removed member"));
  EXPECT_THAT(FilesIn(data_dir(2)), ElementsAre("removed"));
  EXPECT_THAT(FilesIn(data_dir(2) + "-wal"), ElementsAre("owner"));
}

TEST_F(AutoJoinTest, DoesNotJoinWithStateButNoLog) {
  std::filesystem::create_directories(data_dir(1) + "/state");
  Start(1);
  EXPECT_EQ(process(1).WaitForExit(kTimeout), 1);
  EXPECT_TRUE(AwaitLog(1, "empty the data directory to join as a new member"));
}

// Tier: default
TEST_F(AutoJoinTest, JoinsThroughAnyUrlOfSeed) {
  initial_members_ = {1};
  ASSERT_NO_FATAL_FAILURE(Bootstrap());
  Start(2, {{"--initial-cluster", "n1=http://127.0.0.1:1," + InitialCluster({1})}});
  EXPECT_TRUE(AwaitReady({2}));
  EXPECT_TRUE(AwaitLog(1, "the peer port accepts connections without a certificate"));
}

TEST_F(AutoJoinTest, RemovedMemberJoinsAgainOnlyAsNewInstance) {
  initial_members_ = {1};
  ASSERT_NO_FATAL_FAILURE(Bootstrap());
  const auto start = [&](int node, const char* id) { Start(node, {{"--instance-id", id}}); };
  for (const int node : {2, 3}) start(node, "first");
  ASSERT_TRUE(AwaitReady({2, 3}));
  ASSERT_EQ(Stop(2), 0);
  start(2, "second");
  ASSERT_TRUE(testing::Await(
      kTimeout, [&] { return testing::ReadFile(data_dir(2) + "/instance-id") == "second"; }));

  // n2 is running when it is removed, and n3 is not.
  ASSERT_EQ(Stop(3), 0);
  ASSERT_EQ(Ctl(1, {"member", "prune", "--keep=n1"}).exit_code, 0);
  ASSERT_EQ(process(2).WaitForExit(kTimeout), 0);
  start(2, "second");
  ASSERT_TRUE(AwaitLog(2, "idle until stopped"));
  start(3, "third");
  ASSERT_EQ(process(3).WaitForExit(kTimeout), 0);
  EXPECT_THAT(MemberNames(1), ElementsAre("n1"));

  for (const int node : {2, 3}) start(node, "third");
  ASSERT_TRUE(AwaitReady({2, 3}));
  EXPECT_THAT(MemberNames(1), ElementsAre("n1", "n2", "n3"));
}

TEST_F(AutoJoinTest, BoundsAbandonedAndMalformedJoins) {
  initial_members_ = {1};
  ASSERT_NO_FATAL_FAILURE(Bootstrap());
  const Url seed = *ParseUrl(peer_url(1));
  ClusterUuid uuid;
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    const auto discovery = peers::RequestDiscovery(seed, nullptr, {}, kTimeout);
    return discovery.ok() && (uuid = discovery->cluster_uuid);
  }));
  const auto join = [&](const cluster::JoinMember& member) {
    return peers::RequestAutoJoin(seed, nullptr, member, uuid, "etcd-cluster");
  };
  for (const cluster::JoinMember& member :
       std::vector<cluster::JoinMember>{{NodeId(), "n2", {peer_url(2)}},
                                        {NodeId(2), "", {peer_url(2)}},
                                        {NodeId(2), std::string(256, 'n'), {peer_url(2)}},
                                        {NodeId(2), "a,b", {peer_url(2)}},
                                        {NodeId(2), "a\nb", {peer_url(2)}},
                                        {NodeId(2), "n2", {}},
                                        {NodeId(2), "n2", {"not a URL"}}}) {
    EXPECT_EQ(join(member).code(), absl::StatusCode::kInvalidArgument);
  }
  EXPECT_FALSE(join({NodeId(2), std::string(1 << 20, 'n'), {peer_url(2)}}).ok());
  EXPECT_EQ(peers::RequestAutoJoin(seed, nullptr, {NodeId(2), "n2", {peer_url(2)}}, {1, 1},
                                   "etcd-cluster")
                .code(),
            absl::StatusCode::kFailedPrecondition);

  Start(2, {{"--name", "a=b"}});
  EXPECT_EQ(process(2).WaitForExit(kTimeout), 1);
  EXPECT_TRUE(AwaitLog(2, "contains a comma or an equal sign"));

  // These nodes crash after they have been added and before they have written anything.
  for (const int node : {2, 3, 4, 5}) {
    ASSERT_TRUE(testing::Await(kTimeout, [&] {
      const absl::Status status = join({NodeId(node), absl::StrCat("n", node), {peer_url(node)}});
      return status.ok() || absl::IsAlreadyExists(status);
    }));
  }
  EXPECT_TRUE(testing::Await(
      kTimeout, [&] { return absl::IsResourceExhausted(join({NodeId(6), "n6", {peer_url(6)}})); }));
  Start(2);
  ASSERT_TRUE(AwaitReady({2}));
  EXPECT_THAT(MemberNames(1), ElementsAre("n1", "n2", "n3*", "n4*", "n5*"));
}

TEST_F(AutoJoinTest, NodeWithDataIgnoresInitialFlags) {
  initial_members_ = {1};
  ASSERT_NO_FATAL_FAILURE(Bootstrap({{"--initial-cluster-state", "new"}}));
  Start(2);
  ASSERT_TRUE(AwaitReady({2}));
  const uint64_t first_id = MemberId(1);
  const uint64_t second_id = MemberId(2);
  for (const int node : {1, 2}) ASSERT_EQ(Stop(node), 0);

  // The wrong directory is still detected.
  Start(3, {{"--data-dir", data_dir(2)}});
  EXPECT_EQ(process(3).WaitForExit(kTimeout), 1);
  EXPECT_TRUE(AwaitLog(3, "belongs to member n2, not to n3"));
  Start(1, {{"--initial-cluster-state", "new"},
            {"--initial-advertise-peer-urls", "http://a:1"},
            {"--initial-cluster", "n1=http://a:1,n2=http://b:1"}});
  EXPECT_EQ(process(1).WaitForExit(kTimeout), 1);
  EXPECT_TRUE(AwaitLog(1, "has none of the peer URLs in --initial-cluster"));

  // n1 now lists a member that was added later, and n2 does not list itself.
  Start(1, {{"--initial-cluster-state", "new"}, {"--initial-cluster", InitialCluster({1, 2})}});
  Start(2, {{"--initial-cluster-state", "new"}});
  ASSERT_TRUE(AwaitReady({1, 2}));
  EXPECT_EQ(MemberId(1), first_id);
  EXPECT_EQ(MemberId(2), second_id);
}

}  // namespace
}  // namespace synod::e2e
