// Adds a shard under a running, unmodified kube-apiserver, and moves resources there and back.
// go/apiload generates the load, and checks the responses and the API server's metrics.
#include <algorithm>
#include <filesystem>
#include <iostream>
#include <optional>
#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "gtest/gtest.h"
#include "tests/clients/support/api_server.h"
#include "tests/clients/support/clients.h"
#include "tests/e2e/support/sharded_cluster.h"
#include "tests/support/await.h"
#include "tests/support/process/tcp_ports.h"
#include "tests/support/speed_target.h"

namespace synod::clients {
namespace {

constexpr const char* kResourcePrefixes[] = {"/registry/pods", "/registry/events",
                                             "/registry/example.com/widgets"};
constexpr absl::Duration kLoadTimeout = absl::Minutes(3);

int MedianOf(std::vector<int> values) {
  std::ranges::sort(values);
  return values.at(values.size() / 2);
}

class ApiServerMoveTest : public ::testing::Test {
 protected:
  void SetUp() override {
    if (InstallDir("go").empty() || !std::filesystem::exists(kApiServer))
      GTEST_SKIP() << "Go or micromamba is missing";
  }

  void TearDown() override {
    if (!load_) return;
    testing::WriteFile(directory_ / "stop", "");
    EXPECT_EQ(load_->WaitForExit(kLoadTimeout), 0) << Tail("load") << Tail("server");
    const std::string log = Log("server").substr(server_log_offset_);
    for (const absl::string_view line : absl::StrSplit(log, '\n')) {
      for (const char* symptom : {"watch chan error", "ListAndWatch", "Terminating all watchers",
                                  "retrying of unary invoker failed"}) {
        EXPECT_FALSE(absl::StrContains(line, symptom)) << line;
      }
    }
    if (pauses_ms_.empty()) return;
    std::cout << "median write pause: " << MedianOf(pauses_ms_)
              << " ms (each move: " << absl::StrJoin(pauses_ms_, ", ") << "), "
              << Reports("write", "pods", 0).size() << " pod updates\n";
  }

  // The API server opens its watches before the cluster has a shard.
  void Start(e2e::ClusterOptions options, int shards = 1) {
    options.security = e2e::kTlsAndAuth;
    options.node_flags.push_back("--trusted-balancer-cn=balancer");
    cluster_.emplace(e2e::ShardedClusterOptions{shards, options, 0, {}, /*add_shards=*/false});
    ASSERT_TRUE(cluster_->root().AwaitAllReady(e2e::kTimeout));
    // The API server is identified by the common name of its certificate.
    ASSERT_EQ(cluster_->Ctl({"user", "add", "client", "--no-password"}).exit_code, 0);
    ASSERT_EQ(cluster_->Ctl({"user", "grant-role", "client", "root"}).exit_code, 0);

    const e2e::Credentials tls = cluster_->endpoint().credentials;
    const int port = testing::FreePorts(1)[0];
    server_.emplace(ApiServerCommand(cluster_->endpoint(), port, directory_),
                    directory_ / "server");
    const Argv load = {InstallDir("go") + "/apiload", "https://" + testing::Loopback(port),
                       tls.ca_file, directory_ / "stop"};
    load_.emplace(testing::Command{load}, directory_ / "load");
    ASSERT_NO_FATAL_FAILURE(AwaitRounds("widgets"));
    server_log_offset_ = Log("server").size();
    for (int number = 1; number <= shards; ++number)
      ASSERT_EQ(e2e::CodeAndMessage(cluster_->AddShard(absl::StrCat("s", number))), "0 ");
  }

  // Moves each resource. If `victim` names a shard, kills its leader during each move, alternately
  // at the freeze and during the copy.
  void MoveAll(const std::string& destination, const std::string& victim = "") {
    for (const std::string prefix : kResourcePrefixes) {
      if (HasFatalFailure()) return;
      SCOPED_TRACE(absl::StrCat(prefix, " to ", destination));
      const std::string resource = prefix.substr(prefix.rfind('/') + 1);
      const size_t offset = Log("load").size();
      const int leader = victim.empty() ? 0 : AwaitLeader(victim);
      const e2e::MoveOptions unforced = {.observe = absl::Milliseconds(500), .force = false};
      ASSERT_EQ(e2e::CodeAndMessage(cluster_->StartMove(prefix, destination, unforced)), "0 ");
      if (leader != 0) {
        if (pauses_ms_.size() % 2 == 0) AwaitEndOfCopy(prefix);
        cluster_->shard(victim).KillNode(leader);
      }
      const shardpb::Move move = cluster_->AwaitMove();
      ASSERT_EQ(move.state(), shardpb::Move::COMPLETED) << move.error();
      ASSERT_NO_FATAL_FAILURE(AwaitRounds(resource));
      pauses_ms_.push_back(std::ranges::max(Reports("write", resource, offset)));
      watch_delays_ms_.push_back(MedianOf(Reports("round", resource, offset)));
      if (leader == 0) continue;
      cluster_->shard(victim).StartNode(leader);
      e2e::Client restarted(cluster_->shard(victim).endpoint(leader));
      ASSERT_TRUE(testing::Await(e2e::kTimeout, [&] {
        etcdserverpb::MemberListResponse members;
        return restarted.MemberList(e2e::kTimeout, &members).ok();
      }));
    }
    ASSERT_TRUE(cluster_->CompactAndAwaitPurge());
  }

  std::optional<e2e::ShardedCluster> cluster_;
  std::vector<int> pauses_ms_;        // For each move, the slowest write to the moved resource.
  std::vector<int> watch_delays_ms_;  // For each move, the median.

 private:
  std::string Log(const std::string& name) const { return testing::ReadFile(directory_ / name); }
  std::string Tail(const std::string& name) const {
    const std::string log = Log(name);
    return log.substr(log.size() - std::min<size_t>(log.size(), 4 << 10));
  }

  // Returns the numbers that go/apiload has reported after `offset` in its log.
  std::vector<int> Reports(const std::string& kind, const std::string& resource, size_t offset) {
    const std::string log = Log("load").substr(offset);
    const std::string start = absl::StrCat(kind, " ", resource, " ");
    std::vector<int> values;
    for (absl::string_view line : absl::StrSplit(log, '\n')) {
      int value = 0;
      if (absl::ConsumePrefix(&line, start) && absl::SimpleAtoi(line, &value))
        values.push_back(value);
    }
    return values;
  }

  // Waits for a write and a round that began after this call. Two rounds run at a time.
  void AwaitRounds(const std::string& resource) {
    const size_t offset = Log("load").size();
    const auto is_done = [&] {
      return Reports("round", resource, offset).size() > 2 &&
             Reports("write", resource, offset).size() > 1;
    };
    testing::Await(kLoadTimeout, [&] { return is_done() || !load_->IsRunning(); });
    ASSERT_TRUE(is_done());
  }

  int AwaitLeader(const std::string& shard) {
    int leader = 0;
    EXPECT_TRUE(testing::Await(e2e::kTimeout,
                               [&] { return (leader = cluster_->shard(shard).Leader()) != 0; }));
    return leader;
  }

  // Polls without a pause, because a freeze lasts only milliseconds.
  void AwaitEndOfCopy(const std::string& prefix) {
    for (const absl::Time deadline = absl::Now() + e2e::kTimeout; absl::Now() < deadline;) {
      const shardpb::ShardMap map = cluster_->Map();
      const shardpb::Range* const range = etcd::FindRange(map, prefix);
      if (map.move().state() != shardpb::Move::RUNNING) return;
      if (range == nullptr || range->phase() != shardpb::Range::FROZEN) continue;
      std::cout << "killing a leader while " << prefix << " is frozen\n";
      return;
    }
  }

  testing::TempDir directory_;
  std::optional<testing::Process> server_;
  std::optional<testing::Process> load_;
  size_t server_log_offset_ = 0;  // The end of the API server's startup.
};

TEST_F(ApiServerMoveTest, ResourcesMoveOutAndBack) {
  Start({.nodes = 1});
  MoveAll("s1");
  MoveAll("root");
}

// These tests run before a release, with the machine to themselves.
using ApiServerMoveReleaseTest = ApiServerMoveTest;

// Tier: release
TEST_F(ApiServerMoveReleaseTest, WritesPauseBriefly) {
  Start({.nodes = 3});
  MoveAll("s1");
  MoveAll("root");
  ASSERT_FALSE(HasFatalFailure());
  testing::ReportSpeed("median pause", absl::Milliseconds(MedianOf(pauses_ms_)),
                       absl::Milliseconds(250));
}

// Tier: release
TEST_F(ApiServerMoveReleaseTest, SurvivesLossOfSourceLeader) {
  Start({.nodes = 3});
  MoveAll("s1", /*victim=*/"root");
  MoveAll("root", /*victim=*/"s1");
}

// Tier: release
TEST_F(ApiServerMoveReleaseTest, SurvivesLossOfDestinationLeader) {
  Start({.nodes = 3});
  MoveAll("s1", /*victim=*/"s1");
  MoveAll("root", /*victim=*/"root");
}

// Tier: release
TEST_F(ApiServerMoveReleaseTest, SurvivesLossOfRootLeader) {
  Start({.nodes = 3}, /*shards=*/2);
  MoveAll("s1");
  MoveAll("s2", /*victim=*/"root");
  MoveAll("s1", /*victim=*/"root");
}

// In each shard, writes go to the leader, and watches to a follower whose slow disk delays them.
// Tier: release
TEST_F(ApiServerMoveReleaseTest, SurvivesDelayedWatches) {
  constexpr int kDelayMs = 200;
  const std::string weights = "n1=1,n2=1,n3=1000";
  ASSERT_NO_FATAL_FAILURE(Start({.nodes = 3,
                                 .balancer_flags = {"--policy=weighted", "--weights=" + weights},
                                 .allow_sync_delays = true}));
  ExpectSuccess({e2e::Program("synodctl"), "--admin=" + cluster_->root().admin_grpc_address(), "lb",
                 "weights", weights, "--pool=default/s1"});
  for (const std::string& name : cluster_->names()) {
    ASSERT_TRUE(cluster_->shard(name).MoveLeader(1, e2e::kTimeout));
    cluster_->shard(name).SetSyncDelay(3, absl::Milliseconds(kDelayMs));
  }
  MoveAll("s1");
  MoveAll("root");
  ASSERT_FALSE(HasFatalFailure());
  std::cout << "watch delays: " << absl::StrJoin(watch_delays_ms_, ", ") << " ms\n";
  EXPECT_GT(std::ranges::min(watch_delays_ms_), kDelayMs / 2);
}

}  // namespace
}  // namespace synod::clients
