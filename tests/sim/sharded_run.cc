#include "tests/sim/sharded_run.h"

#include <algorithm>
#include <memory>
#include <string>
#include <tuple>
#include <vector>

#include "absl/functional/function_ref.h"
#include "services/store/kv/alarms.h"
#include "services/store/kv/repair_reads.h"
#include "tests/sim/faults/swarm.h"
#include "tests/sim/sharding/shard_bugs.h"
#include "tests/sim/sharding/shard_nemesis.h"
#include "tests/sim/sharding/shard_operator.h"
#include "tests/sim/sharding/shard_watch.h"
#include "tests/sim/sharding/workload.h"
#include "tests/sim/world/format.h"

namespace synod::sim {
namespace {

constexpr uint64_t kMaxShardedEvents = 5'000'000;
// Covers several timeouts of lost calls between shards.
constexpr absl::Duration kSettleTimeout = absl::Seconds(40);
constexpr absl::Duration kSettlePollInterval = absl::Milliseconds(50);

struct ShardedOptions {
  std::vector<int> shard_sizes;  // The root comes first.
  int num_balancers = 1;
  NodeOptions node;
  NetworkOptions peer_network;
  ShardNetworkOptions shard_network;
  double balancer_loss_probability = 0;
  bool has_faults = false;
  absl::Duration duration;  // The length of the fault phase.
  Schedule schedule;
};

template <class T>
T DrawOneOf(Random& random, std::initializer_list<T> choices) {
  return choices.begin()[random.Below(choices.size())];
}

NodeOptions DrawShardNodeOptions(Random& random) {
  NodeOptions node;
  node.replica.heartbeat_ticks = 1;
  node.replica.election_ticks = 5;
  node.replica.window = DrawOneOf<size_t>(random, {4, 32});
  node.applier.max_batch_slots = DrawOneOf<size_t>(random, {1, 64});
  node.applier.flush_threshold_slots = DrawOneOf<uint64_t>(random, {4, 50});
  node.applier.durable_check_interval = absl::Milliseconds(200);
  node.apply_latency = DrawBetween(random, absl::Microseconds(100), absl::Milliseconds(4));
  node.sync_latency = DrawBetween(random, absl::Microseconds(100), absl::Milliseconds(4));
  node.request_timeout = absl::Seconds(2);
  node.corruption_check_interval = absl::Milliseconds(700);
  node.peer_down_probability = 0.5;
  node.finalize_delay = absl::Milliseconds(1);
  node.segment_bytes = 16 << 10;
  if (random.Chance(0.5)) node.max_log_bytes = 2 * node.segment_bytes;  // Forces snapshots.

  node.sharding.sync_interval = absl::Milliseconds(DrawOneOf(random, {100, 250}));
  node.sharding.audit_interval = absl::Milliseconds(DrawOneOf(random, {300, 1000}));
  node.sharding.max_freeze = absl::Milliseconds(DrawOneOf(random, {20, 200, 1000}));
  node.sharding.page_bytes = DrawOneOf<size_t>(random, {1, 100, 400, 1 << 20});
  node.sharding.purge_keys = DrawOneOf(random, {1, 3, 100});
  node.sharding.audit_grants = DrawOneOf(random, {1, 2, 100});
  node.sharding.stop_check_time = absl::Milliseconds(300);
  node.sharding.random = [source = std::make_shared<Random>(random.Fork())] {
    return source->Next();
  };
  return node;
}

ShardedOptions DrawShardedOptions(uint64_t seed) {
  Random random(seed);
  ShardedOptions options;
  const int num_shards = DrawOneOf(random, {2, 2, 3, 3, 3, 4});
  for (int i = 0; i < num_shards; ++i)
    options.shard_sizes.push_back(random.Chance(i == 0 ? 0.7 : 0.4) ? kMaxNodesPerShard : 1);
  options.num_balancers = DrawOneOf(random, {1, 2});
  options.node = DrawShardNodeOptions(random);
  options.node.has_production_sizes = ShouldUseProductionSizes(seed);
  options.peer_network.latency =
      DrawBetween(random, absl::Microseconds(100), absl::Milliseconds(3));
  options.shard_network.latency =
      DrawBetween(random, absl::Microseconds(100), absl::Milliseconds(8));
  options.duration = DrawBetween(random, absl::Seconds(3), absl::Seconds(6));
  options.has_faults = random.Chance(0.9);
  options.peer_network.ordered = !options.has_faults || random.Chance(0.5);
  if (!options.has_faults) return options;
  options.peer_network.loss_probability = DrawOneOf(random, {0.0, 0.0, 0.01});
  options.shard_network.loss_probability = DrawOneOf(random, {0.0, 0.0, 0.01, 0.05});
  options.shard_network.delay_probability = DrawOneOf(random, {0.0, 0.01, 0.05});
  options.shard_network.duplication_probability = DrawOneOf(random, {0.0, 0.1, 0.5});
  options.balancer_loss_probability = DrawOneOf(random, {0.0, 0.02, 0.1});
  options.schedule = DrawShardSchedule(num_shards, options.duration, random.Fork());
  return options;
}

class ShardedRun {
 public:
  ShardedRun(const RunSpec& spec, std::ostream* trace);
  ~ShardedRun() {
    // Events refer to the nodes, and the nodes refer to the watch streams.
    world_.loop.Clear();
    world_.shards.clear();
  }

  void Simulate();
  RunResult Result(uint64_t seed) const;

 private:
  void AddShard(int num_nodes);
  void RunFor(absl::Duration duration);
  // Runs until `find_problem` returns an empty string, and otherwise fails with that problem.
  void Settle(absl::FunctionRef<std::string()> find_problem);
  std::string FindUnreadyShard();
  std::string FindUnfinishedWork() const;
  std::string FindLaggingClient() const;
  std::string FindLaggingNode() const;
  void CompareReplicas(const Shard& shard);

  ShardedOptions options_;
  Random random_;
  ShardedWorld world_;
  ShardNetwork network_{world_, options_.shard_network, random_.Fork()};
  std::vector<std::unique_ptr<ShardBalancer>> balancers_;
  std::vector<std::unique_ptr<ShardWatch>> watches_;
  Workload workload_{world_, balancers_, random_.Fork()};
  ShardOperator operator_{world_, random_.Fork()};
  ShardNemesis nemesis_{world_, network_, balancers_};
};

ShardedRun::ShardedRun(const RunSpec& spec, std::ostream* trace)
    : options_(DrawShardedOptions(spec.seed)),
      random_(~spec.seed),
      world_(trace, spec.bug, options_.has_faults) {
  options_.node.bug = spec.bug;
  if (spec.schedule) options_.schedule = *spec.schedule;
  for (const int num_nodes : options_.shard_sizes) AddShard(num_nodes);
  for (int i = 0; i < options_.num_balancers; ++i) {
    balancers_.push_back(std::make_unique<ShardBalancer>(world_, options_.balancer_loss_probability,
                                                         random_.Fork()));
    watches_.push_back(std::make_unique<ShardWatch>(world_, *balancers_.back(), random_.Fork()));
  }
  world_.checker.AddMapHook([this] { InjectTimerBugs(world_); });
}

void ShardedRun::AddShard(int num_nodes) {
  NodeOptions options = options_.node;
  options.shard = world_.shards.empty() ? etcd::kRootShard : Concat("s", world_.shards.size());
  options.new_shard_client = std::bind_front(&ShardNetwork::NewClient, &network_, options.shard);
  Shard& shard = *world_.shards.emplace_back(
      std::make_unique<Shard>(world_, num_nodes, options, options_.peer_network, random_.Fork()));
  world_.checker.AddShard(shard.name);
  shard.observer.SetChosenHook(std::bind_front(&LogChecker::OnChosen, &world_.checker, shard.name));
  for (const auto& node : shard.nodes) {
    node->SetSnapshotHook(Node::SnapshotStage::kTruncated, [this, &shard] {
      world_.CountFault(MoveFault::kSnapshotInstalled, shard);
      return false;
    });
    node->Start();
  }
}

void ShardedRun::Simulate() {
  Settle([this] { return FindUnreadyShard(); });
  for (const auto& balancer : balancers_) balancer->Start();
  for (const auto& watch : watches_) watch->Start();
  workload_.Start();
  operator_.Start(options_.duration);
  nemesis_.Start(options_.schedule);
  RunFor(options_.duration);

  world_.Record(NodeId(), "heal-all", {});
  nemesis_.Heal();
  world_.is_healed = true;
  workload_.Stop();
  operator_.Stop();
  for (const auto& watch : watches_) watch->Stop();
  Settle([this] { return FindUnreadyShard(); });
  Settle([this] { return FindUnfinishedWork(); });
  workload_.StartProbes();
  Settle([this] { return FindLaggingClient(); });
  Settle([this] { return FindLaggingNode(); });
  for (const auto& shard : world_.shards) {
    if (!world_.verdict.failed() && !shard->is_lost()) CompareReplicas(*shard);
  }
}

void ShardedRun::RunFor(absl::Duration duration) {
  const MonotonicTime end = world_.loop.now() + duration;
  while (!world_.verdict.failed() && world_.loop.now() < end && world_.loop.RunOne()) {
    if (world_.loop.num_executed() > kMaxShardedEvents)
      world_.verdict.Fail("L5: the run exceeded the event limit, probably because of a livelock");
  }
}

void ShardedRun::Settle(absl::FunctionRef<std::string()> find_problem) {
  const MonotonicTime deadline = world_.loop.now() + kSettleTimeout;
  while (!world_.verdict.failed()) {
    const std::string problem = find_problem();
    if (problem.empty()) return;
    if (world_.loop.now() > deadline) world_.verdict.Fail(problem);
    RunFor(kSettlePollInterval);
  }
}

std::string ShardedRun::FindUnreadyShard() {
  for (const auto& shard : world_.shards) {
    if (shard->is_lost()) continue;
    const bool has_alarm = world_.checker.ViewOf(shard->name).alarms().active().no_space;
    if (has_alarm) nemesis_.ClearAlarm(*shard);
    const auto is_ready = [](const auto& node) {
      return node->HasJoined() && node->member().has_leader() &&
             node->cluster_version() == kv::kNewestClusterVersion;
    };
    if (has_alarm || !std::ranges::all_of(shard->nodes, is_ready))
      return Concat("L1: shard ", shard->name, " makes no progress");
  }
  return "";
}

std::string ShardedRun::FindUnfinishedWork() const {
  const shardpb::ShardMap& map = world_.checker.map();
  if (map.move().state() == shardpb::Move::RUNNING)
    return Concat("L6: the move of ", map.move().prefix(), " does not end");
  for (const shardpb::Range& range : map.ranges()) {
    if (range.phase() != shardpb::Range::STABLE)
      return Concat("L6: range ", range.prefix(), " stays in phase ",
                    shardpb::Range::Phase_Name(range.phase()));
  }
  for (const shardpb::Shard& shard : map.shards()) {
    const kv::ReadView& view = world_.checker.ViewOf(shard.name());
    if (world_.ShardNamed(shard.name()).is_lost())
      return Concat("L6: the lost shard ", shard.name(), " cannot be removed");
    if (view.shard_state()->map().version() < map.version() ||
        view.compact_revision() < world_.history.compact_revision())
      return Concat("L6: shard ", shard.name(), " does not catch up with the root");
  }
  if (!workload_.is_idle()) return "B4: a call does not end";
  if (const auto revision = world_.checker.FindUnsafeWatchRevision())
    return Concat("H11: a watcher from revision ", *revision, " silently misses a later write");
  if (!world_.root().lease_checker.HaveAllLeasesEnded())
    return "T3: a lease that is no longer renewed did not expire";
  if (const auto key = world_.checker.FindKeyOfEndedLease())
    return Concat("H8: key ", *key, " of an ended lease is never deleted");
  return "";
}

std::string ShardedRun::FindLaggingClient() const {
  if (!workload_.is_idle()) return "B4: a call does not end";
  return std::ranges::all_of(watches_, &ShardWatch::HasCaughtUp)
             ? ""
             : "W7: a watcher does not catch up";
}

std::string ShardedRun::FindLaggingNode() const {
  for (const auto& shard : world_.shards) {
    for (const auto& node : shard->nodes) {
      if (!shard->is_lost() && node->applied().value() != shard->observer.chosen_slots())
        return Concat("L2: node ", node->id(), " of shard ", shard->name, " does not converge");
    }
  }
  return "";
}

void ShardedRun::CompareReplicas(const Shard& shard) {
  // The hash omits the keys that the shard does not own.
  const auto describe = [](const kv::ReadView& view) {
    const auto result = kv::HashStore(view, /*revision=*/0, {[] { return false; }});
    const kv::HashResponse hash = result.value_or({});
    const std::string all_keys(1, '\0');
    shardpb::ShardState state;
    if (view.shard_state() != nullptr) state = *view.shard_state();
    state.clear_map_slot();  // The checker's replica has its own slots.
    return std::tuple(result.error_or(kv::Error::kNone), hash.hash, hash.revision,
                      hash.compact_revision, view.Range({all_keys, all_keys}).value_or({}).kvs,
                      state.SerializeAsString());
  };
  const auto expected = describe(world_.checker.ViewOf(shard.name));
  for (const auto& node : shard.nodes) {
    if (std::get<kv::Error>(expected) != kv::Error::kNone ||
        describe(*node->member().View()) != expected)
      world_.verdict.Fail(
          Concat("E1: node ", node->id(), " of shard ", shard.name, " has the wrong state"));
  }
}

RunResult ShardedRun::Result(uint64_t seed) const {
  RunResult result;
  result.seed = seed;
  result.failure = world_.verdict.failure();
  result.trace_hash = world_.trace.hash();
  result.events = world_.loop.num_executed();
  result.simulated_time = world_.loop.now().SinceOrigin();
  result.schedule = options_.schedule;
  result.shard_coverage = world_.shard_coverage;
  result.faults = nemesis_.num_injected();
  result.operations = workload_.num_started();
  result.successful_operations = workload_.num_succeeded();
  for (const auto& shard : world_.shards) {
    result.disturbed_messages += shard->network.num_disturbed();
    result.elections += shard->observer.elections();
    result.chosen_slots += shard->observer.chosen_slots();
  }
  return result;
}

}  // namespace

RunResult RunSharded(const RunSpec& spec, std::ostream* trace) {
  ShardedRun run(spec, trace);
  run.Simulate();
  return run.Result(spec.seed);
}

Schedule ShardedScheduleOf(uint64_t seed) {
  return DrawShardedOptions(seed).schedule;
}

}  // namespace synod::sim
