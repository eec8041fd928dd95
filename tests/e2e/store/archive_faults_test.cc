// Backs up a sharded cluster to an encrypted archive in S3 while the agent, the bucket and the
// leaders fail and a range moves. Runs one round of faults, or rounds for SYNOD_E2E_SECONDS.
#include <algorithm>
#include <atomic>
#include <deque>
#include <filesystem>
#include <iostream>
#include <map>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "common/base/random.h"
#include "gtest/gtest.h"
#include "services/store/etcd_snapshot/backup_stream.h"
#include "services/tools/archive/keys.h"
#include "tests/e2e/robustness/seeds.h"
#include "tests/e2e/store/store_contents.h"
#include "tests/e2e/support/s3_server.h"
#include "tests/e2e/support/sharded_cluster.h"
#include "tests/support/process/http_get.h"
#include "tests/support/process/tcp_ports.h"
#include "tests/support/speed_target.h"

namespace synod::e2e {
namespace {

// Writes puts, transactions, range deletes and leases under one prefix, and ignores failures.
// Thread-safe.
class PrefixWriter {
 public:
  PrefixWriter(const Endpoint& endpoint, char prefix, Random random)
      : client_(endpoint), prefix_(1, prefix), random_(random), lease_(int64_t{prefix} << 32) {}

  static int64_t TtlOf(int64_t lease) { return 100'000 + lease % 1000; }
  static bool IsShortLived(int64_t lease) { return lease % 4 != 0; }

  // This key holds the time of its last write, in Unix milliseconds.
  std::string clock_key() const { return prefix_ + "/clock"; }
  int64_t acknowledged_clock_ms() const { return acknowledged_clock_ms_; }
  int64_t acknowledged_steps() const { return acknowledged_steps_; }

 private:
  static constexpr absl::Duration kWriteTimeout = absl::Seconds(2);

  void Run(std::stop_token stop) {
    while (!stop.stop_requested()) {
      absl::SleepFor(absl::Milliseconds(5));  // Limits the size of the history.
      if (random_.Chance(0.05)) ReplaceLease();
      client_.Txn(RandomTxn(), kWriteTimeout, nullptr);
      const int64_t now_ms = absl::ToUnixMillis(absl::Now());
      if (!client_.Put(clock_key(), absl::StrCat(now_ms), kWriteTimeout).ok()) continue;
      acknowledged_clock_ms_ = now_ms;
      ++acknowledged_steps_;
    }
  }

  void ReplaceLease() {
    if (IsShortLived(lease_)) client_.LeaseRevoke(lease_, kWriteTimeout);
    ++lease_;
    client_.LeaseGrant(lease_, TtlOf(lease_), kWriteTimeout);
  }

  etcdserverpb::TxnRequest RandomTxn() {
    etcdserverpb::TxnRequest txn;
    for (int group = 0; group < 4; ++group) {
      const std::string key = absl::StrCat(prefix_, "/", group, "/", random_.Below(40));
      if (random_.Chance(0.1)) {
        auto& deletion = *txn.add_success()->mutable_request_delete_range();
        deletion.set_key(key);
        deletion.set_range_end(etcd::PrefixEnd(key));
        continue;
      }
      auto& put = *txn.add_success()->mutable_request_put();
      put.set_key(key);
      put.set_value(absl::StrCat(random_.Next(), std::string(random_.Below(200), 'v')));
      if (random_.Chance(0.2)) put.set_lease(lease_);
    }
    return txn;
  }

  Client client_;
  const std::string prefix_;
  Random random_;
  int64_t lease_;
  std::atomic<int64_t> acknowledged_clock_ms_ = 0;
  std::atomic<int64_t> acknowledged_steps_ = 0;
  std::jthread thread_{[this](std::stop_token stop) { Run(stop); }};
};

class ArchiveFaultsTest : public ::testing::Test {
 protected:
  static constexpr size_t kSampleCount = 50;

  void SetUp() override {
    if (!S3Server::IsInstalled()) GTEST_SKIP() << S3Server::kNotInstalled;
    ASSERT_EQ(s3_.Start(), absl::OkStatus());
    testing::WriteFile(dir_ / "identity", identity_.ToFile());
    cluster_.emplace(
        ShardedClusterOptions{.cluster = {.nodes = 3, .security = kTlsAndExpiringTokens}});
    ASSERT_TRUE(cluster_->Move("b", "s1"));
    for (const char prefix : {'a', 'b', 'c'})
      writers_.emplace_back(cluster_->endpoint(), prefix, random_.Fork());
    AwaitWrites();
    RestartAgent();
  }

  void TearDown() override {
    if (HasFailure()) std::cout << "The agent's log:\n" << testing::ReadFile(dir_ / "agent.log");
  }

  // Kills the running agent, if there is one.
  void RestartAgent() {
    EXPECT_TRUE(!agent_ || agent_->IsRunning());
    testing::Command command = cluster_->root().CtlCommand(
        Program("synodctl"), 0,
        {"backup", "run", location_, "--base-interval=1m", "--listen-metrics=" + agent_address_,
         "--recipient=" + identity_.recipient().ToString()});
    command.environment.merge(s3_.Environment());
    agent_.emplace(command, dir_ / "agent.log");
  }

  // Runs a `backup` command without access to the cluster.
  testing::ProcessResult Backup(const std::string& verb, std::vector<std::string> arguments = {}) {
    arguments.insert(arguments.begin(),
                     {Program("synodctl"), "backup", verb, location_, "-w", "json"});
    if (verb != "list") arguments.push_back("--identity=" + dir_ / "identity");
    return testing::RunToCompletion({arguments, s3_.Environment()}, 5 * kTimeout);
  }

  void AwaitWrites() {
    constexpr int kSteps = 20;
    std::vector<int64_t> goals;
    for (const PrefixWriter& writer : writers_)
      goals.push_back(writer.acknowledged_steps() + kSteps);
    for (size_t i = 0; i < goals.size(); ++i)
      ASSERT_TRUE(
          testing::Await(kTimeout, [&] { return writers_[i].acknowledged_steps() >= goals[i]; }));
  }

  int64_t CurrentRevision() { return ReadWholeStore(cluster_->client()).header().revision(); }

  // Waits until the archive's first window includes `revision`, so any gap fails the test.
  void AwaitArchived(int64_t revision) {
    const nlohmann::json::json_pointer last_revision("/clusters/0/windows/0/last_revision");
    testing::ProcessResult list;
    ASSERT_TRUE(testing::Await(
        kTimeout,
        [&] {
          absl::SleepFor(absl::Milliseconds(200));  // Each poll starts a process.
          list = Backup("list");
          return list.exit_code == 0 &&
                 nlohmann::json::parse(list.output).value(last_revision, int64_t{0}) >= revision;
        }))
        << list.output << list.error;
  }

  bool HasAgentFailedToUpload() const {
    const std::string counter = R"(synod_backup_agent_failures_total{operation="upload"} )";
    const std::string metrics = testing::HttpGet(agent_address_, "/metrics").body;
    return absl::StrContains(metrics, counter) && !absl::StrContains(metrics, counter + "0");
  }

  void ReplaceLeader(Cluster& shard) {
    int leader = 0;
    ASSERT_TRUE(testing::Await(kTimeout, [&] { return (leader = shard.Leader()) != 0; }));
    shard.KillNode(leader);
    AwaitWrites();
    shard.StartNode(leader);
  }

  void RunFaults() {
    const bool is_in_root = etcd::FindRange(cluster_->Map(), "c") == nullptr;
    const std::string destination = is_in_root ? "s1" : "root";
    AwaitWrites();
    RestartAgent();
    ASSERT_EQ(CodeAndMessage(cluster_->StartMove("c", destination)), "0 ");
    ReplaceLeader(cluster_->root());
    ASSERT_NO_FATAL_FAILURE(AwaitArchived(CurrentRevision()));
    s3_.Fail();
    ReplaceLeader(cluster_->shard("s1"));
    ASSERT_TRUE(testing::Await(kTimeout, [&] { return HasAgentFailedToUpload(); }));
    s3_.Recover();
    if (cluster_->AwaitMove().state() != shardpb::Move::COMPLETED) {
      ASSERT_TRUE(cluster_->Move("c", destination));
    }
    AwaitWrites();
  }

  // Keeps `samples_` a uniform sample of all revisions so far (reservoir sampling).
  void SampleRevisions(int64_t after, int64_t through) {
    for (int64_t revision = after + 1; revision <= through; ++revision) {
      const uint64_t index = random_.Below(++revision_count_);
      if (index >= kSampleCount) continue;
      if (samples_.size() == kSampleCount)
        samples_.erase(std::next(samples_.begin(), static_cast<int>(index)));
      samples_[revision] = {};
    }
    for (auto& [revision, keys] : samples_) {
      if (revision > after) keys = DescribeKeys(ReadWholeStore(cluster_->client(), revision));
    }
  }

  void CheckExport(int64_t revision, const KeyDescriptions& expected) {
    SCOPED_TRACE(absl::StrCat("revision ", revision));
    const auto result = Backup("export", {file_, absl::StrCat("--rev=", revision)});
    ASSERT_EQ(result.exit_code, 0) << result.error;
    const SnapshotContents contents = ReadSnapshotContents(file_);
    ASSERT_EQ(contents.keys, expected);
    for (const auto& [lease, ttl] : contents.lease_ttls) {
      if (ttl == etcd_snapshot::kPlaceholderLeaseTtl && PrefixWriter::IsShortLived(lease)) continue;
      ASSERT_EQ(ttl, PrefixWriter::TtlOf(lease)) << "lease " << lease;
    }
  }

  // The agent dies first, so that it cannot upload what it has buffered.
  void DestroyAllButBucket() {
    agent_.reset();
    cluster_->root().KillBalancer();
    for (const std::string& name : cluster_->names()) {
      Cluster& shard = cluster_->shard(name);
      for (const int node : shard.members()) {
        shard.KillNode(node);
        std::filesystem::remove_all(shard.data_dir(node));
      }
    }
  }

  void RestoreAndCheckLoss() {
    std::map<std::string, int64_t> clocks;
    for (const PrefixWriter& writer : writers_)
      clocks[writer.clock_key()] = writer.acknowledged_clock_ms();
    writers_.clear();
    const auto result = Backup("export", {file_});
    ASSERT_EQ(result.exit_code, 0) << result.error;
    cluster_->root().RestoreFrom(file_);
    cluster_->root().StartBalancer();
    ASSERT_TRUE(cluster_->root().AwaitServing(kTimeout));
    Client client(cluster_->endpoint());
    absl::Duration lost;
    for (const auto& [key, acknowledged_ms] : clocks) {
      etcdserverpb::RangeResponse restored;
      ASSERT_EQ(CodeAndMessage(client.Get(key, Read::kLinearizable, kTimeout, &restored)), "0 ");
      ASSERT_EQ(restored.kvs_size(), 1);
      lost =
          std::max(lost, absl::Milliseconds(acknowledged_ms - std::stoll(restored.kvs(0).value())));
    }
    testing::ReportSpeed("writes that the restored cluster lacks", lost, absl::Seconds(15));
  }

  const testing::TempDir dir_;
  const std::string file_ = dir_ / "export.db";
  const archive::Identity identity_ = archive::Identity::Generate();
  Random random_{NumberFromEnvironment("SYNOD_E2E_SEED").value_or(1)};
  S3Server s3_;
  const std::string location_ = s3_.Location("faults");
  std::optional<ShardedCluster> cluster_;
  const std::string agent_address_ = absl::StrCat("127.0.0.1:", testing::FreePorts(1)[0]);
  std::optional<testing::Process> agent_;
  std::deque<PrefixWriter> writers_;
  uint64_t revision_count_ = 0;
  std::map<int64_t, KeyDescriptions> samples_;  // The results of reads, by revision.
};

// Tier: release
TEST_F(ArchiveFaultsTest, ExportsEqualReadsAndBucketAloneRestoresCluster) {
  ASSERT_NO_FATAL_FAILURE(AwaitArchived(1));
  const absl::Time end =
      absl::Now() + absl::Seconds(NumberFromEnvironment("SYNOD_E2E_SECONDS").value_or(0));
  int64_t revision = CurrentRevision();
  do {
    ASSERT_NO_FATAL_FAILURE(RunFaults());
    const int64_t previous = std::exchange(revision, CurrentRevision());
    SampleRevisions(previous, revision);
    ASSERT_NO_FATAL_FAILURE(AwaitArchived(revision));
    ASSERT_TRUE(cluster_->CompactAndAwaitPurge());
  } while (absl::Now() < end);
  // The cluster fails at a random time after an upload.
  for (auto i = random_.Between(5, 20); i > 0; --i) ASSERT_NO_FATAL_FAILURE(AwaitWrites());
  DestroyAllButBucket();
  ASSERT_NO_FATAL_FAILURE(RestoreAndCheckLoss());

  ASSERT_EQ(samples_.size(), kSampleCount);
  for (const auto& [sampled, keys] : samples_) ASSERT_NO_FATAL_FAILURE(CheckExport(sampled, keys));
  const auto verification = Backup("verify");
  EXPECT_EQ(verification.exit_code, 0) << verification.output << verification.error;
}

}  // namespace
}  // namespace synod::e2e
