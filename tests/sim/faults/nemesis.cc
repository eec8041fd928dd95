#include "tests/sim/faults/nemesis.h"

#include <algorithm>
#include <array>
#include <set>
#include <utility>

#include "services/storage/snapshot/state_directories.h"
#include "tests/sim/world/format.h"

namespace synod::sim {
namespace {

// Selects up to eight of the node's values.
std::vector<kv::VersionId> DrawValues(const Node& node, Random& random) {
  if (!node.HasJoined()) return {};
  const auto values =
      FaultyEngine::Of(node.state()).ListValues(/*include_history=*/random.Chance(0.4));
  std::vector<kv::VersionId> ids;
  for (int count = 1 << random.Below(4); count > 0 && !values.empty(); --count)
    ids.push_back(
        std::next(values.begin(), static_cast<ptrdiff_t>(random.Below(values.size())))->first);
  return ids;
}

void DamageValues(const Node& node, const std::vector<kv::VersionId>& ids, Random& random) {
  if (!node.HasJoined()) return;
  FaultyEngine& engine = FaultyEngine::Of(node.state());
  const auto values = engine.ListValues(/*include_history=*/true);
  for (const kv::VersionId& id : ids) {
    if (values.contains(id)) engine.DamageValue(values.at(id), random);
  }
}

void DamageEveryTable(const std::vector<std::unique_ptr<Node>>& nodes, Random random) {
  std::set<std::string> damaged_keys;
  for (const auto& node : nodes) {
    if (!node->HasJoined()) continue;
    FaultyEngine& engine = FaultyEngine::Of(node->state());
    if (engine.has_damaged_table()) continue;
    const auto column = random.Chance(0.5) ? storage::Column::kCurrent : storage::Column::kHistory;
    std::vector<std::string> keys;
    const auto it = engine.NewIterator(column, {}, {});
    for (it->SeekToFirst(); it->Valid(); it->Next()) {
      if (!damaged_keys.contains(std::string(it->key()))) keys.emplace_back(it->key());
    }
    const std::string key = keys.empty() ? "" : keys[random.Below(keys.size())];
    damaged_keys.insert(key);
    engine.DamageTable(column, key);
  }
}

}  // namespace

void Nemesis::Start(const Schedule& schedule) {
  active_ = true;
  for (const PlannedFault& fault : schedule) {
    After(std::max(MonotonicTime::FromOrigin(fault.start_time) - world_.loop.now(),
                   absl::ZeroDuration()),
          [this, &fault] { Inject(fault); });
  }
}

Node* Nemesis::FindNode(NodeId id) {
  return id && id.value() <= nodes_.size() ? nodes_[id.value() - 1].get() : nullptr;
}

void Nemesis::After(absl::Duration delay, std::function<void()> action) {
  world_.loop.After(delay, [this, callback = std::move(action)] {
    if (active_) callback();
  });
}

void Nemesis::Crash(Node& node, absl::Duration downtime, bool power_loss) {
  if (!node.running()) return;
  if (power_loss) {
    node.LosePower();
  } else {
    node.Kill();
  }
  After(downtime, [&node] { node.Restart(); });
}

void Nemesis::InjectDiskErrors(Node& node, Disk::ErrorMode mode, absl::Duration duration) {
  node.SetDiskErrorMode(mode);
  After(duration, [&node] {
    node.SetDiskErrorMode(Disk::ErrorMode::kNone);
    node.Restart();
  });
}

void Nemesis::CutLinks(absl::Duration duration, const std::function<bool(NodeId, NodeId)>& is_cut) {
  std::vector<std::pair<NodeId, NodeId>> links;
  for (const auto& from : nodes_) {
    for (const auto& to : nodes_) {
      if (from != to && is_cut(from->id(), to->id())) links.emplace_back(from->id(), to->id());
    }
  }
  for (const auto& [from, to] : links) {
    network_.Cut(from, to);
    FindNode(to)->MaybeReportPeerDown(from);
  }
  After(duration, [this, links = std::move(links)] {
    for (const auto& [from, to] : links) network_.Restore(from, to);
  });
}

void Nemesis::ClogNodesInRandomOrder(const PlannedFault& fault) {
  Random random(fault.seed);
  for (const auto& node : nodes_) {
    if (random.Chance(0.3)) continue;
    const absl::Duration start_delay = fault.duration * random.NextDouble();
    const absl::Duration end_delay = fault.duration * (1 + random.NextDouble());
    After(start_delay, [this, id = node->id(), clog_duration = end_delay - start_delay] {
      for (const auto& other : nodes_) {
        if (other->id() == id) continue;
        network_.Clog(id, other->id(), clog_duration);  // Delays messages without dropping them.
        network_.Clog(other->id(), id, clog_duration);
      }
    });
  }
}

void Nemesis::Inject(const PlannedFault& fault) {  // fault.h describes each kind of fault.
  Node* const node = FindNode(fault.node);
  if (node == nullptr) return;
  ++num_injected_;
  world_.Record(fault.node, "fault",
                {{"kind", static_cast<uint64_t>(fault.fault), NameOf(fault.fault).data()}});
  switch (fault.fault) {
    case Fault::kKill:
    case Fault::kPowerLoss:
      Crash(*node, fault.duration, fault.fault == Fault::kPowerLoss);
      break;
    case Fault::kBlackout: {
      Random random(fault.seed);
      for (const auto& target : nodes_)
        Crash(*target, fault.duration * (0.5 + random.NextDouble()), true);
      break;
    }
    case Fault::kPause:
      if (!node->running() || node->paused()) break;
      node->Pause();
      After(fault.duration, [node] { node->Resume(); });
      break;
    case Fault::kClockJump:
      node->JumpClock(fault.duration);
      break;
    case Fault::kStallApply:
      node->StallApply(fault.duration);
      break;
    case Fault::kDamageValues:
    case Fault::kDamageDifferentValues:
    case Fault::kDamageOtherCopies:
    case Fault::kDamageAllCopies:
    case Fault::kDamageTable:
      if (node->HasJoined()) InjectRepairFault(*node, fault);
      break;
    case Fault::kDamageEveryTable:
      DamageEveryTable(nodes_, Random(fault.seed));
      break;
    case Fault::kReadErrors:
    case Fault::kSharedReadErrors:
      InjectReadErrors(fault);
      break;
    case Fault::kCrashDuringInstall:
    case Fault::kDamageSnapshot:
      ArmSnapshotFault(*node, fault);
      break;
    case Fault::kAddMember:
    case Fault::kPromote:
    case Fault::kRemoveMember:
    case Fault::kTransferLeadership:
      InjectAdminOperation(fault);
      break;
    case Fault::kSlowDisk:
    case Fault::kDiskErrors:
    case Fault::kDiskFull:
    case Fault::kDamageLog:
    case Fault::kWipe:
    case Fault::kLoseEngine:
    case Fault::kDamageState:
      InjectDiskFault(*node, fault);
      break;
    case Fault::kBalancerCrash:
    case Fault::kBalancerStall:
    case Fault::kStaleViews:
      if (!balancers_.empty()) InjectBalancerFault(fault);
      break;
    default:
      if (nodes_.size() > 1) InjectLinkFault(fault);
  }
}

void Nemesis::ArmSnapshotFault(Node& node, const PlannedFault& fault) {
  using Stage = Node::SnapshotStage;
  Random random(fault.seed);
  if (fault.fault == Fault::kCrashDuringInstall) {
    constexpr std::array kCrashStages = {Stage::kDownloaded, Stage::kTruncated, Stage::kSwapped};
    const Stage crash_stage = kCrashStages[random.Below(kCrashStages.size())];
    node.SetSnapshotHook(crash_stage, [this, &node, &fault, lose_power = random.Chance(0.5)] {
      if (active_) Crash(node, fault.duration, lose_power);
      return true;
    });
    return;
  }
  constexpr std::array kStages = {Stage::kSent, Stage::kDownloaded, Stage::kSwapped};
  const Stage stage = kStages[random.Below(kStages.size())];
  const auto damage = static_cast<Damage>(random.Below(kNumDamageKinds));
  node.SetSnapshotHook(stage, [this, &node, &fault, stage, damage, random]() mutable {
    if (!active_) return true;
    // Only now are both state directories in use, so that recovery depends on the control file.
    if (stage == Stage::kDownloaded && Random(random).Chance(0.3)) {
      node.CorruptState(damage, random.Fork(), Concat(kDataDir, "/", storage::kStateControlFile));
      Crash(node, fault.duration, random.Chance(0.3));
      return true;
    }
    if (node.CorruptSnapshot(stage, damage, random.Fork()).empty()) return false;
    // Crash the node so that it rereads the corrupted snapshot files when it restarts.
    if (stage == Stage::kSwapped) Crash(node, fault.duration, random.Chance(0.3));
    return true;
  });
}

void Nemesis::InjectDiskFault(Node& node, const PlannedFault& fault) {
  Random random(fault.seed);
  const auto schedule_restart = [this, &node, &fault] {
    After(fault.duration, [&node] { node.Restart(); });
  };
  switch (fault.fault) {
    case Fault::kSlowDisk:
      node.SetDiskSlowdown(static_cast<double>(uint64_t{10} << random.Below(7)));
      After(fault.duration, [&node] { node.SetDiskSlowdown(1); });
      break;
    case Fault::kDiskErrors:
      InjectDiskErrors(
          node, random.Chance(0.5) ? Disk::ErrorMode::kWritesFail : Disk::ErrorMode::kSyncsFail,
          fault.duration);
      break;
    case Fault::kDiskFull:
      InjectDiskErrors(node, Disk::ErrorMode::kFull, fault.duration);
      break;
    case Fault::kDamageLog: {
      // Usually crash the node, because most corruption is detected only when the log is opened.
      if (random.Chance(0.7)) Crash(node, fault.duration, random.Chance(0.3));
      const int num_corruptions = 1 << random.Below(4);
      for (int i = 0; i < num_corruptions; ++i) {
        const Random fork = random.Fork();
        node.CorruptLog(static_cast<Damage>(random.Below(kNumDamageKinds)), fork);
      }
      break;
    }
    case Fault::kDamageState: {
      if (!node.may_vote()) break;
      const int num_corruptions = 1 << random.Below(4);
      for (int i = 0; i < num_corruptions; ++i) {
        const Random fork = random.Fork();
        node.CorruptState(static_cast<Damage>(random.Below(kNumDamageKinds)), fork);
      }
      // Corruption is detected when the state is opened or sent to another member.
      if (random.Chance(0.5)) Crash(node, fault.duration, random.Chance(0.3));
      break;
    }
    case Fault::kWipe:
      // Skip a node that cannot vote yet, because wiping it is equivalent to starting it for the
      // first time. Also skip a node that has already been wiped.
      if (!node.may_vote() || node.wiped()) break;
      node.Wipe();
      schedule_restart();
      break;
    default:
      if (!node.may_vote()) break;
      node.WipeStateEngine();
      schedule_restart();
  }
}

void Nemesis::InjectReadErrors(const PlannedFault& fault) {
  Random random(fault.seed);
  constexpr std::array kProbabilities = {1.0, 1.0, 0.5, 0.1};
  const ReadErrors errors{.in_log_segments = random.Chance(0.8),
                          .in_log_metadata = random.Chance(0.3),
                          .in_state = random.Chance(0.5),
                          .probability = kProbabilities[random.Below(kProbabilities.size())]};
  const double other_node_probability =
      fault.fault == Fault::kReadErrors ? 0 : (random.Chance(0.6) ? 1 : 0.5);
  const bool restarts = random.Chance(0.6);
  for (const auto& node : nodes_) {
    if (node->id() != fault.node && !random.Chance(other_node_probability)) continue;
    node->SetReadErrors(errors);
    After(fault.duration, [&target = *node] { target.SetReadErrors({}); });
    if (!restarts) continue;
    const absl::Duration downtime = fault.duration * random.NextDouble();
    Crash(*node, downtime, random.Chance(0.3));
  }
}

void Nemesis::InjectRepairFault(Node& node, const PlannedFault& fault) {
  Random random(fault.seed);
  const std::vector<kv::VersionId> ids = DrawValues(node, random);
  switch (fault.fault) {
    case Fault::kDamageValues:
      DamageValues(node, ids, random);
      break;
    case Fault::kDamageDifferentValues:
      for (const auto& target : nodes_) DamageValues(*target, DrawValues(*target, random), random);
      break;
    case Fault::kDamageTable:
      if (ids.empty()) break;
      if (FaultyEngine& engine = FaultyEngine::Of(node.state()); random.Chance(0.25)) {
        engine.set_rewrite_mode(FaultyEngine::RewriteMode::kFail);
        DamageValues(node, ids, random);
      } else {
        engine.DamageTable(storage::Column::kCurrent, random.Chance(0.5) ? ids.front().key : "");
      }
      break;
    default:
      for (const auto& target : nodes_) {
        if (target.get() != &node || fault.fault == Fault::kDamageAllCopies)
          DamageValues(*target, ids, random);
      }
  }
}

void Nemesis::InjectAdminOperation(const PlannedFault& fault) {
  switch (fault.fault) {
    case Fault::kAddMember:
      operator_.AddMember(Random(fault.seed));
      break;
    case Fault::kPromote:
      operator_.PromoteMember(Random(fault.seed));
      break;
    case Fault::kRemoveMember:
      operator_.RemoveMember(Random(fault.seed));
      break;
    default:
      operator_.TransferLeadership(Random(fault.seed));
  }
}

void Nemesis::InjectBalancerFault(const PlannedFault& fault) {
  Balancer& balancer = *balancers_[fault.seed % balancers_.size()];
  switch (fault.fault) {
    case Fault::kBalancerCrash:
      if (!balancer.running()) break;
      balancer.Crash();
      After(fault.duration, [&balancer] { balancer.Restart(); });
      break;
    case Fault::kBalancerStall:
      balancer.Stall(fault.node, fault.duration);
      break;
    default:
      balancer.DelayViews(fault.node, fault.duration);
  }
}

void Nemesis::InjectLinkFault(const PlannedFault& fault) {
  const NodeId node = fault.node;
  const NodeId other = fault.other_node;
  const auto side_of = [&fault](NodeId id) { return (fault.seed >> id.value() & 1) != 0; };
  switch (fault.fault) {
    case Fault::kPartition:
      CutLinks(fault.duration, [side_of](NodeId a, NodeId b) { return side_of(a) != side_of(b); });
      break;
    case Fault::kOneWayCut:
      CutLinks(fault.duration, [=](NodeId a, NodeId b) { return a == node && b == other; });
      break;
    case Fault::kPartialCut:
      CutLinks(fault.duration, [=](NodeId a, NodeId b) {
        return (a == node && b == other) || (a == other && b == node);
      });
      break;
    case Fault::kIsolate:
      CutLinks(fault.duration, [=](NodeId a, NodeId b) { return a == node || b == node; });
      break;
    case Fault::kBridge:
      CutLinks(fault.duration, [=](NodeId a, NodeId b) {
        return a != node && b != node && side_of(a) != side_of(b);
      });
      break;
    case Fault::kChain:
      CutLinks(fault.duration, [](NodeId a, NodeId b) {
        return std::max(a, b).value() - std::min(a, b).value() > 1;
      });
      break;
    case Fault::kClog:
      network_.Clog(node, other, fault.duration);
      break;
    case Fault::kSwizzle:
      ClogNodesInRandomOrder(fault);
      break;
    case Fault::kStorm:
      network_.StartStorm(node, other, fault.duration);
      network_.StartStorm(other, node, fault.duration);
      FindNode(node)->MaybeReportPeerDown(other);
      break;
    default:
      break;
  }
}

void Nemesis::Heal(uint64_t nodes_to_restart) {
  network_.HealLinks();
  for (const auto& node : nodes_) {
    node->SetDiskSlowdown(1);
    node->SetDiskErrorMode(Disk::ErrorMode::kNone);
    node->SetReadErrors({});
    node->OnFaultsEnded();
    node->Resume();
    if ((nodes_to_restart >> node->id().value() & 1) != 0) node->Restart();
  }
  for (const auto& balancer : balancers_) balancer->Heal();
}

}  // namespace synod::sim
