#include <algorithm>
#include <csignal>
#include <filesystem>
#include <iostream>
#include <map>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/strip.h"
#include "gmock/gmock.h"
#include "tests/e2e/robustness/applications.h"
#include "tests/e2e/robustness/checks.h"
#include "tests/e2e/robustness/scenarios.h"
#include "tests/e2e/robustness/workload.h"
#include "tests/e2e/support/sharded_cluster.h"
#include "tests/support/await.h"

namespace synod::e2e {
namespace {

class MoveScenario {
 public:
  MoveScenario(const ScenarioConfiguration& configuration, Random random, ActionCounts& counts)
      : configuration_(configuration),
        random_(random),
        counts_(counts),
        cluster_({.shards = configuration.shard_count,
                  .cluster = {.nodes = configuration.member_count,
                              .node_flags = {"--heartbeat-interval=50", "--election-timeout=500"},
                              .delayed_node = 1,
                              .security = configuration.security,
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
    if (configuration.security.tls)
      faults_.push_back({"rotate certificates", &MoveScenario::RotateCertificates});
    if (configuration.member_count > 1) {
      faults_.push_back({"delete state", &MoveScenario::DeleteState});
      faults_.push_back({"replace", &MoveScenario::ReplaceLeader});
    }
    Shuffle(faults_);
  }

  void Run(bool is_short) {
    std::vector<Operation> operations = {{"undo", &MoveScenario::UndoMistake},
                                         {"back up", &MoveScenario::SaveBackup},
                                         {"roll back a shard", &MoveScenario::RollBackShard},
                                         {"roll back the root", &MoveScenario::RollBackRoot},
                                         {"repeat commands", &MoveScenario::RepeatCommands}};
    Shuffle(operations);
    if (is_short) faults_.resize(kShortFaultCount);
    for (const char* prefix : kPrefixes) ASSERT_NO_FATAL_FAILURE(StartWorkload(prefix));
    StartApplications();
    MoveRandomRange(/*fault=*/nullptr);
    for (size_t i = 0; i < std::max(faults_.size(), operations.size()); ++i) {
      if (i < operations.size() && !::testing::Test::HasFailure()) Operate(operations[i]);
      if (i < faults_.size() && !::testing::Test::HasFailure()) MoveRandomRange(&faults_[i]);
    }
    applications_.reset();
    std::map<std::string, History> histories;
    for (auto& [prefix, workload] : workloads_) {
      const History& history = histories[prefix] = workload.Finish();
      std::cout << "  " << prefix << ": checking " << history.operations.size() << " operations, "
                << history.event_log.size() << " events and " << history.leases.size() << " leases"
                << std::endl;
      EXPECT_THAT(FindViolations(history), ::testing::IsEmpty()) << prefix;
    }
    if (::testing::Test::HasFailure()) return;
    Log("restore, while the old shards keep running");
    cluster_.root().RestoreFrom(backup_);
    for (const auto& [prefix, workload] : workloads_) {
      ExpectRestored(cluster_.endpoint(), workload.operation_key_prefix(), histories[prefix],
                     revisions_before_backup_[prefix]);
    }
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
  struct Operation {
    const char* name;
    void (MoveScenario::*run)();
  };

  void StartApplications() {
    ApplicationOptions options = {.balancers = {cluster_.endpoint()},
                                  .prefixes = {"root.app/"},
                                  .use_json = configuration_.use_json,
                                  .seed = random_.Next()};
    if (configuration_.balancer_count > 1)
      options.balancers.push_back(cluster_.root().StartOtherBalancer());
    for (const char* prefix : kPrefixes) options.prefixes.push_back(absl::StrCat(prefix, ".app/"));
    applications_.emplace(cluster_.root(), std::move(options), fault_epoch_, counts_);
  }

  void StartWorkload(const std::string& prefix) {
    for (int i = 0; i < kStaticKeys; ++i) {
      const std::string key = absl::StrCat(prefix, ".static/", i);
      ASSERT_TRUE(cluster_.client().Put(key, StaticValue(key), kTimeout).ok());
    }
    workloads_.try_emplace(prefix,
                           WorkloadOptions{.endpoints = AllEndpoints(),
                                           .start_revision = 1,
                                           .use_request_ids = configuration_.use_request_ids,
                                           .seed = random_.Next(),
                                           .key_prefix = prefix + "/",
                                           .is_sharded = true});
  }

  // `fault` may be null. The move must then complete.
  void MoveRandomRange(const Fault* fault) {
    fault_epoch_ += fault != nullptr ? 1 : 0;
    prefix_ = kPrefixes[random_.Below(std::size(kPrefixes))];
    const shardpb::ShardMap map = cluster_.Map();
    const shardpb::Range* const range = etcd::FindRange(map, prefix_);
    if (range != nullptr) {
      ASSERT_NO_FATAL_FAILURE(Purge(map, /*may_fail=*/fault != nullptr));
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
    fault_epoch_ += fault != nullptr ? 1 : 0;
    applications_->AwaitChecks();
  }

  // Lets all ranges move again.
  void Purge(const shardpb::ShardMap& map, bool may_fail) {
    int64_t revision = 0;
    for (const shardpb::Range& range : map.ranges())
      revision = std::max(revision, range.final_revision() + 1);
    for (auto& [prefix, workload] : workloads_) workload.ReleaseHistory(revision);
    Log(absl::StrCat("compact at ", revision));
    if (may_fail && random_.Chance(0.25)) {
      ASSERT_NO_FATAL_FAILURE(PickTarget(cluster_.names()));
      // CompactAndAwaitPurge() repeats the call if it fails.
      const std::jthread compaction([&] { cluster_.client().Compact(revision, kTimeout); });
      ASSERT_NO_FATAL_FAILURE(Inject(Pick(faults_), shardpb::Range::PURGING));
      ExpectHealthy();
    }
    ASSERT_TRUE(cluster_.CompactAndAwaitPurge());
  }

  void Operate(const Operation& operation) {
    // A rollback shows only in a shard that has writes, so some range must be outside the root.
    while (FindMovedPrefix().empty() && !::testing::Test::HasFailure())
      MoveRandomRange(/*fault=*/nullptr);
    if (::testing::Test::HasFailure()) return;
    prefix_ = FindMovedPrefix();
    target_ = OwnerOf(prefix_);
    Log(operation.name);
    ++counts_[absl::StrCat("action: ", operation.name)];
    (this->*operation.run)();
  }

  std::string OwnerOf(const std::string& prefix) {
    const shardpb::ShardMap map = cluster_.Map();
    return std::string(etcd::ShardFor(etcd::FindRange(map, prefix)));
  }

  std::string FindMovedPrefix() {
    for (const char* prefix : kPrefixes) {
      if (OwnerOf(prefix) != etcd::kRootShard) return prefix;
    }
    return "";
  }

  void UndoMistake() { applications_->UndoMistake(random_); }

  void SaveBackup() {
    for (const auto& [prefix, workload] : workloads_)
      revisions_before_backup_[prefix] = workload.last_written_revision();
    backup_ = cluster_.root().SaveBackup();
  }

  void RollBackShard() { RollBack(cluster_.shard(target_), prefix_); }
  void RollBackRoot() { RollBack(cluster_.root(), "root"); }

  // The clients would notice any response from the old volumes.
  void RollBack(Cluster& shard, const std::string& key) {
    ++fault_epoch_;
    shard.CopyData();
    ASSERT_TRUE(cluster_.AdvanceCheckpoint(target_, prefix_ + ".checkpoint"));
    shard.SwapDataWithCopy();
    etcdserverpb::RangeResponse response;
    EXPECT_TRUE(testing::Await(kTimeout, [&] {
      const grpc::Status status =
          cluster_.client().Get(key, Read::kLinearizable, kTimeout, &response);
      EXPECT_FALSE(status.ok()) << "a shard serves after a rollback";
      return status.ok() || status.error_code() == grpc::StatusCode::DATA_LOSS;
    }));
    LetFaultLast();
    shard.SwapDataWithCopy();
    ExpectHealthy();
    ++fault_epoch_;
  }

  // Each command may succeed or fail, but must change nothing.
  void RepeatCommands() {
    const std::string uuids = ShardUuids();
    cluster_.AddShard(target_);
    cluster_.Ctl({"shard", "add", "again",
                  "--shard-endpoints=" + absl::StrJoin(cluster_.ClientUrls(target_), ",")});
    cluster_.StartMove(prefix_, target_);
    cluster_.AbortMove(prefix_);
    cluster_.RemoveShard(target_);
    cluster_.RemoveShard(target_, /*discard_data=*/true);
    EXPECT_EQ(ShardUuids(), uuids);
    EXPECT_EQ(OwnerOf(prefix_), target_);
    ExpectHealthy();
  }

  std::string ShardUuids() {
    const shardpb::ShardMap map = cluster_.Map();
    return absl::StrJoin(map.shards(), ",", [](std::string* text, const shardpb::Shard& shard) {
      absl::StrAppend(text, shard.name(), "=", shard.uuid());
    });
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
  template <class T>
  void Shuffle(std::vector<T>& items) {
    for (size_t i = items.size(); i > 1; --i) std::swap(items[i - 1], items[random_.Below(i)]);
  }
  void LetFaultLast() { absl::SleepFor(absl::Milliseconds(random_.Between(100, 2500))); }
  static std::string StaticValue(const std::string& key) {
    return key + std::string(kStaticValueBytes, 'v');
  }
  static void Log(const std::string& text) {
    std::cout << absl::FormatTime("  %H:%M:%E3S ", absl::Now(), absl::UTCTimeZone()) << text
              << std::endl;
  }

  const ScenarioConfiguration configuration_;
  Random random_;
  ActionCounts& counts_;
  ShardedCluster cluster_;
  std::vector<Fault> faults_;
  std::map<std::string, Workload> workloads_;  // By prefix.
  FaultEpoch fault_epoch_ = 0;
  std::optional<Applications> applications_;
  std::string backup_;
  std::map<std::string, int64_t> revisions_before_backup_;  // By prefix.
  std::string prefix_;                                      // The range of the current move.
  std::string target_;  // The shard that the next fault affects.
  int leader_ = 0;      // The leader of that shard.
};

}  // namespace

void RunMoveScenario(const ScenarioConfiguration& configuration, bool is_short, Random random,
                     ActionCounts& counts) {
  MoveScenario(configuration, random, counts).Run(is_short);
}

}  // namespace synod::e2e
