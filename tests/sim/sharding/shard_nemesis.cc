#include "tests/sim/sharding/shard_nemesis.h"

#include <utility>

namespace synod::sim {
namespace {

// Long enough for the root and a shard to stop waiting for each other, and to write on their own.
constexpr absl::Duration kLongIsolation = absl::Seconds(4);

}  // namespace

Schedule DrawShardSchedule(int num_shards, absl::Duration length, Random random) {
  using enum Fault;
  ScheduleOptions options{.num_nodes = num_shards * kMaxNodesPerShard, .length = length};
  for (const Fault fault : {kKill, kPowerLoss, kBlackout, kPause, kLoseEngine, kTransferLeadership,
                            kPartition, kIsolate, kClog, kBalancerStall, kCrashDuringInstall,
                            kStallApply, kIsolateShard, kNoSpace, kStaleMap}) {
    if (random.Chance(0.6)) options.allowed_faults |= uint64_t{1} << static_cast<int>(fault);
  }
  options.faulty_disks = ~uint64_t{0};  // Inject() confines the loss of data to one node per shard.
  options.mean_interval = DrawBetween(random, absl::Milliseconds(100), absl::Milliseconds(700));
  options.mean_duration = DrawBetween(random, absl::Milliseconds(50), absl::Milliseconds(700));
  return DrawSchedule(options, random.Fork());
}

void ShardNemesis::Start(const Schedule& schedule) {
  for (const auto& shard : world_.shards) shard->nemesis.Start({});
  for (const PlannedFault& fault : schedule)
    world_.loop.After(fault.start_time, [this, fault] { OnDue(fault); });
  world_.checker.AddMapHook([this] { OnMapChanged(); });
}

void ShardNemesis::OnDue(const PlannedFault& fault) {
  if (Random random(fault.seed); random.Chance(0.7)) {
    waiting_.emplace(shardpb::Range::COPYING + random.Below(kNumMovePhases), fault);
    return;
  }
  const uint64_t index = fault.node.value() - 1;
  Shard& shard = *world_.shards[index / kMaxNodesPerShard % world_.shards.size()];
  Inject(fault, shard, *shard.nodes[index % shard.nodes.size()]);
}

void ShardNemesis::OnMapChanged() {
  for (const shardpb::Range& range : world_.checker.map().ranges()) {
    const auto waiting = waiting_.lower_bound(range.phase());
    if (range.phase_version() != world_.checker.map().version() || waiting == waiting_.end() ||
        waiting->first != range.phase())
      continue;
    const PlannedFault fault = waiting_.extract(waiting).mapped();
    Random random(~fault.seed);
    const std::array<std::string, 3> names = {etcd::kRootShard, range.owner(), range.other()};
    Shard& shard = world_.ShardNamed(DrawFrom(random, names));
    const absl::Duration mean_delay = absl::Microseconds(500 << random.Below(7));
    world_.loop.After(DrawDuration(random, mean_delay), [this, fault, &shard] {
      Node* const leader = shard.FindLeader();
      Inject(fault, shard, leader != nullptr ? *leader : *shard.nodes.front());
    });
  }
}

void ShardNemesis::Inject(const PlannedFault& planned, Shard& shard, Node& node) {
  if (!is_active_ || (planned.fault == Fault::kLoseEngine && shard.nodes.size() == 1)) return;
  PlannedFault& fault = injected_.emplace_back(planned);
  fault.node = fault.fault == Fault::kLoseEngine ? shard.nodes.back()->id() : node.id();
  fault.other_node = NodeId(fault.node.value() % shard.nodes.size() + 1);
  Count(fault, shard, node);
  shard.nemesis.Inject(fault);  // Only records the faults that are handled below.
  ShardBalancer& balancer = *balancers_[fault.seed % balancers_.size()];
  switch (fault.fault) {
    case Fault::kIsolateShard:
      if (fault.seed % 3 == 0) fault.duration += kLongIsolation;
      if (fault.seed % 4 != 0) network_.CutIncoming(shard, fault.duration);
      if (fault.seed % 4 != 1) network_.CutOutgoing(shard, fault.duration);
      break;
    case Fault::kNoSpace:
      ChangeAlarm(shard, kv::AlarmAction::kActivate);
      world_.loop.After(fault.duration, [this, &shard] { ClearAlarm(shard); });
      break;
    case Fault::kStaleMap:
      balancer.WithholdMaps(4 * fault.duration);
      break;
    case Fault::kBalancerStall:
      balancer.BreakConnections(shard, fault.duration);
      break;
    default:
      break;
  }
}

void ShardNemesis::Count(const PlannedFault& fault, const Shard& shard, const Node& node) {
  const bool is_leader = &node == shard.FindLeader();
  const bool is_isolation = fault.fault == Fault::kIsolate && shard.nodes.size() > 1;
  if (is_leader && (fault.fault == Fault::kKill || fault.fault == Fault::kPowerLoss)) {
    if (shard.is_root()) world_.CountFault(MoveFault::kCoordinatorCrashed, shard);
    world_.CountFault(MoveFault::kOwnerLeaderCrashed, shard);
    world_.CountFault(MoveFault::kOtherLeaderCrashed, shard);
  }
  if (is_leader && shard.is_root() && (is_isolation || fault.fault == Fault::kPause))
    world_.CountFault(MoveFault::kCoordinatorIsolated, shard);
  if (is_isolation) world_.CountFault(MoveFault::kShardSplit, shard);
  if (fault.fault == Fault::kBlackout) world_.CountFault(MoveFault::kShardCrashed, shard);
  if (fault.fault == Fault::kIsolateShard) world_.CountFault(MoveFault::kShardIsolated, shard);
}

void ShardNemesis::ChangeAlarm(const Shard& shard, kv::AlarmAction action) {
  Node* const leader = shard.FindLeader();
  if (leader == nullptr || leader->paused()) return;
  leader->Write({kv::AlarmRequest{action, {NodeId(1), kv::AlarmType::kNoSpace}}, {}},
                [this, &shard, action](const WriteReply& reply) {
                  if (reply.outcome == Outcome::kOk && action == kv::AlarmAction::kActivate)
                    world_.CountFault(MoveFault::kNoSpace, shard);
                });
}

void ShardNemesis::Heal() {
  is_active_ = false;
  network_.Heal();
  for (const auto& balancer : balancers_) balancer->Heal();
  for (const auto& shard : world_.shards) {
    shard->nemesis.Stop();
    shard->nemesis.Heal(/*nodes_to_restart=*/~uint64_t{0});
    shard->network.StopFaults(absl::InfiniteDuration());
  }
}

}  // namespace synod::sim
