// The sharded variant of robustness_test.cc, with the same environment variables. It moves ranges
// between the root and two shards. During each move, and during some purges, it injects a fault
// into the source, the destination or the root. Each range has its own clients and its own history.
// The clients also call the nodes of all shards directly, which exposes a second owner of a range.
#include <algorithm>
#include <csignal>
#include <filesystem>
#include <iostream>
#include <map>
#include <string>
#include <thread>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "gmock/gmock.h"
#include "tests/e2e/robustness/checks.h"
#include "tests/e2e/robustness/seeds.h"
#include "tests/e2e/robustness/workload.h"
#include "tests/e2e/support/sharded_cluster.h"
#include "tests/support/await.h"

namespace synod::e2e {
namespace {

class MoveScenario {
 public:
  // The default seed stops after a few faults.
  static constexpr uint64_t kShortSeed = 23;

  static void RunSeed(uint64_t seed, ActionCounts& counts) {
    Random random(seed);
    Security security = {.tls = random.Chance(0.6), .auth = random.Chance(0.6)};
    security.expiring_tokens = security.auth && random.Chance(0.5);
    const int nodes = random.Chance(0.75) ? 3 : 1;
    std::cout << "seed " << seed << ": " << ::testing::PrintToString(security) << ", " << nodes
              << " members per shard" << std::endl;
    SCOPED_TRACE(absl::StrCat("to reproduce: SYNOD_E2E_SEED=", seed, " random_moves_test"));
    MoveScenario(security, nodes, random.Fork(), counts).Run(/*is_short=*/seed == kShortSeed);
    ++counts["seeds"];
  }

 private:
  static constexpr const char* kPrefixes[] = {"range-a", "range-b"};
  // These keys never change. They make a copy take several pages.
  static constexpr int kStaticKeys = 24;
  static constexpr size_t kStaticValueBytes = 100'000;
  static constexpr size_t kShortFaultCount = 2;

  struct Fault {
    const char* name;
    void (MoveScenario::*inject)(Cluster& shard);
  };

  MoveScenario(Security security, int nodes, Random random, ActionCounts& counts)
      : random_(random),
        counts_(counts),
        cluster_({.shards = 2,
                  .cluster = {.nodes = nodes,
                              .node_flags = {"--heartbeat-interval=50", "--election-timeout=500"},
                              .delayed_node = 1,
                              .security = security,
                              .allow_sync_delays = true}}) {
    faults_ = {{"abort", &MoveScenario::Abort},
               {"kill leader", &MoveScenario::KillLeader},
               {"kill leader", &MoveScenario::KillLeader},
               {"kill shard", &MoveScenario::KillShard},
               {"kill balancer", &MoveScenario::KillBalancer},
               {"pause", &MoveScenario::PauseLeader},
               {"stall syncs", &MoveScenario::StallSyncs},
               {"slow link", &MoveScenario::SlowDownLink},
               {"drop flows", &MoveScenario::DropFlows}};
    if (security.tls) faults_.push_back({"rotate certificates", &MoveScenario::RotateCertificates});
    if (nodes > 1) {
      faults_.push_back({"delete state", &MoveScenario::DeleteState});
      faults_.push_back({"replace", &MoveScenario::ReplaceLeader});
    }
    for (size_t i = faults_.size(); i > 1; --i)
      std::swap(faults_[i - 1], faults_[random_.Below(i)]);
  }

  void Run(bool is_short) {
    if (is_short) faults_.resize(kShortFaultCount);
    for (const char* prefix : kPrefixes) ASSERT_NO_FATAL_FAILURE(StartWorkload(prefix));
    MoveRandomRange(/*fault=*/nullptr);
    for (const Fault& fault : faults_) {
      if (!::testing::Test::HasFailure()) MoveRandomRange(&fault);
    }
    for (auto& [prefix, workload] : workloads_) {
      const History history = workload.Finish();
      std::cout << "  " << prefix << ": checking " << history.operations.size() << " operations, "
                << history.event_log.size() << " events and " << history.leases.size() << " leases"
                << std::endl;
      EXPECT_THAT(FindViolations(history), ::testing::IsEmpty()) << prefix;
    }
  }

  void StartWorkload(const std::string& prefix) {
    for (int i = 0; i < kStaticKeys; ++i) {
      const std::string key = absl::StrCat(prefix, ".static/", i);
      ASSERT_TRUE(cluster_.client().Put(key, StaticValue(key), kTimeout).ok());
    }
    workloads_.try_emplace(prefix, WorkloadOptions{.endpoints = AllEndpoints(),
                                                   .start_revision = 1,
                                                   .use_request_ids = random_.Chance(0.5),
                                                   .seed = random_.Next(),
                                                   .key_prefix = prefix + "/",
                                                   .is_sharded = true});
  }

  // `fault` may be null. The move must then complete.
  void MoveRandomRange(const Fault* fault) {
    prefix_ = kPrefixes[random_.Below(std::size(kPrefixes))];
    const shardpb::ShardMap map = cluster_.Map();
    const shardpb::Range* const range = etcd::FindRange(map, prefix_);
    if (range != nullptr) {
      ASSERT_NO_FATAL_FAILURE(Purge(map));
    }
    const std::string source(etcd::ShardFor(range));
    std::vector<std::string> others = cluster_.names();
    std::erase(others, source);
    const std::string destination = Pick(others);
    Log(absl::StrCat("move ", prefix_, " from ", source, " to ", destination));
    ASSERT_NO_FATAL_FAILURE(PickTarget({source, destination, etcd::kRootShard}));
    ASSERT_EQ(CodeAndMessage(cluster_.StartMove(prefix_, destination)), "0 ");
    if (fault != nullptr) {
      const auto phase = random_.Chance(0.5) ? shardpb::Range::COPYING : shardpb::Range::FROZEN;
      ASSERT_NO_FATAL_FAILURE(Inject(*fault, phase));
    }
    const shardpb::Move move = cluster_.AwaitMove();
    ++counts_["move: " + shardpb::Move::State_Name(move.state())];
    ASSERT_TRUE(move.state() == shardpb::Move::COMPLETED ||
                (move.state() == shardpb::Move::ABORTED && fault != nullptr))
        << cluster_.ListShards().ShortDebugString();
    ExpectHealthy();
  }

  // Lets all ranges move again.
  void Purge(const shardpb::ShardMap& map) {
    int64_t revision = 0;
    for (const shardpb::Range& range : map.ranges())
      revision = std::max(revision, range.final_revision() + 1);
    for (auto& [prefix, workload] : workloads_) workload.ReleaseHistory(revision);
    Log(absl::StrCat("compact at ", revision));
    if (random_.Chance(0.25)) {
      ASSERT_NO_FATAL_FAILURE(PickTarget(cluster_.names()));
      // CompactAndAwaitPurge() repeats the call if it fails.
      const std::jthread compaction([&] { cluster_.client().Compact(revision, kTimeout); });
      ASSERT_NO_FATAL_FAILURE(Inject(Pick(faults_), shardpb::Range::PURGING));
      ExpectHealthy();
    }
    ASSERT_TRUE(cluster_.CompactAndAwaitPurge());
  }

  void PickTarget(const std::vector<std::string>& names) {
    target_ = Pick(names);
    ASSERT_TRUE(testing::Await(kTimeout, [&] {
      const shardpb::Report report = cluster_.ListShards().report();
      return std::any_of(report.shards().begin(), report.shards().end(), [&](const auto& shard) {
        return shard.name() == target_ && shard.error().empty() &&
               absl::SimpleAtoi(absl::StripPrefix(shard.leader(), "n"), &leader_);
      });
    }));
  }

  // Phases are too short to be hit by chance, so the fault waits until `first_phase` has begun.
  void Inject(const Fault& fault, shardpb::Range::Phase first_phase) {
    shardpb::Range::Phase phase = shardpb::Range::STABLE;
    testing::Await(kTimeout, [&] {
      const shardpb::ShardMap map = cluster_.Map();
      const shardpb::Range* const range = etcd::FindRange(map, prefix_);
      phase = range != nullptr ? range->phase() : shardpb::Range::STABLE;
      return phase >= first_phase ||
             (phase == shardpb::Range::STABLE && map.move().state() != shardpb::Move::RUNNING);
    });
    const std::string phase_name = shardpb::Range::Phase_Name(phase);
    Log(absl::StrCat("  ", fault.name, " in ", target_, " (leader n", leader_, ", ", phase_name,
                     ")"));
    ++counts_[absl::StrCat("fault: ", fault.name)];
    ++counts_["fault while " + phase_name];
    (this->*fault.inject)(cluster_.shard(target_));
  }

  void Abort(Cluster&) { cluster_.AbortMove(prefix_); }  // It may be too late.

  void KillLeader(Cluster& shard) {
    shard.KillNode(leader_);
    LetFaultLast();
    shard.StartNode(leader_);
  }

  void KillShard(Cluster& shard) {
    for (const int node : shard.members()) shard.KillNode(node);
    LetFaultLast();
    for (const int node : shard.members()) shard.StartNode(node);
  }

  void KillBalancer(Cluster&) {
    cluster_.root().KillBalancer();
    cluster_.root().StartBalancer();
  }

  void PauseLeader(Cluster& shard) {
    shard.process(leader_).Signal(SIGSTOP);
    LetFaultLast();
    shard.process(leader_).Signal(SIGCONT);
  }

  void StallSyncs(Cluster& shard) {
    for (const int node : shard.members()) shard.SetDiskFault(node, "block sync /log/");
    LetFaultLast();
    for (const int node : shard.members()) shard.SetDiskFault(node, "");
  }

  // The balancer and the other shards reach the first member of a shard through a relay.
  void SlowDownLink(Cluster& shard) {
    shard.delay_proxy().SetDelay(absl::Milliseconds(random_.Between(20, 1200)));
    LetFaultLast();
    shard.delay_proxy().SetDelay(absl::ZeroDuration());
  }

  void DropFlows(Cluster& shard) { shard.delay_proxy().Freeze(); }

  void RotateCertificates(Cluster& shard) {
    cluster_.root().RotateCertificates();
    KillShard(shard);
  }

  void DeleteState(Cluster& shard) {
    shard.KillNode(leader_);
    for (const char* name : {"/state", "/state-2"})
      std::filesystem::remove_all(shard.data_dir(leader_) + name);
    shard.StartNode(leader_);
  }

  void ReplaceLeader(Cluster& shard) {
    shard.KillNode(leader_);
    ASSERT_TRUE(shard.RemoveMember(leader_, kTimeout));
    ASSERT_NE(shard.AddVoter(kTimeout), 0);
    for (auto& [prefix, workload] : workloads_) workload.SetEndpoints(AllEndpoints());
  }

  void ExpectHealthy() {
    for (const std::string& name : cluster_.names()) {
      EXPECT_TRUE(testing::Await(kTimeout, [&] { return HasEqualHashes(cluster_.shard(name)); }))
          << "the members of " << name << " differ or do not respond";
    }
    for (const auto& entry : workloads_) {
      const int64_t target = entry.second.success_count() + 20;
      EXPECT_TRUE(testing::Await(kTimeout, [&] { return entry.second.success_count() >= target; }));
    }
    // This read spans the shards.
    etcdserverpb::RangeResponse all;
    grpc::Status status;
    ASSERT_TRUE(testing::Await(kTimeout, [&] {
      return (status = cluster_.client().List("range-", Read::kLinearizable, kTimeout, &all)).ok();
    })) << CodeAndMessage(status);
    const auto is_static = [](const auto& pair) { return pair.value() == StaticValue(pair.key()); };
    EXPECT_EQ(std::count_if(all.kvs().begin(), all.kvs().end(), is_static),
              kStaticKeys * std::ssize(kPrefixes));
  }

  // Hashes also differ briefly while the members apply a new map.
  static bool HasEqualHashes(const Cluster& shard) {
    etcdserverpb::HashKVRequest request;
    std::optional<uint32_t> hash;
    for (const int node : shard.members()) {
      etcdserverpb::HashKVResponse response;
      const grpc::Status status =
          Client(shard.endpoint(node))
              .Call(&etcdserverpb::Maintenance::Stub::HashKV, request, {kTimeout}, &response);
      if (!status.ok() || (hash && hash != response.hash())) return false;
      if (!hash) request.set_revision(response.header().revision());
      hash = response.hash();
    }
    return true;
  }

  std::vector<Endpoint> AllEndpoints() {
    std::vector<Endpoint> endpoints = {cluster_.endpoint()};
    for (const std::string& name : cluster_.names()) {
      const Cluster& shard = cluster_.shard(name);
      for (const int node : shard.members()) endpoints.push_back(shard.endpoint(node));
    }
    return endpoints;
  }

  template <class T>
  T Pick(const std::vector<T>& choices) {
    return choices[random_.Below(choices.size())];
  }
  void LetFaultLast() { absl::SleepFor(absl::Milliseconds(random_.Between(100, 2500))); }
  static std::string StaticValue(const std::string& key) {
    return key + std::string(kStaticValueBytes, 'v');
  }
  static void Log(const std::string& text) {
    std::cout << absl::FormatTime("  %H:%M:%E3S ", absl::Now(), absl::UTCTimeZone()) << text
              << std::endl;
  }

  Random random_;
  ActionCounts& counts_;
  ShardedCluster cluster_;
  std::vector<Fault> faults_;
  std::map<std::string, Workload> workloads_;  // By prefix.
  std::string prefix_;                         // The range of the current move.
  std::string target_;                         // The shard that the next fault affects.
  int leader_ = 0;                             // The leader of that shard.
};

TEST(RandomMovesTest, GuaranteesHoldInEveryRange) {
  RunSeeds(MoveScenario::kShortSeed, MoveScenario::RunSeed);
}

}  // namespace
}  // namespace synod::e2e
