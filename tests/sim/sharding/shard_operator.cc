#include "tests/sim/sharding/shard_operator.h"

#include <algorithm>

#include "tests/sim/world/format.h"

namespace synod::sim {

void ShardOperator::Start(absl::Duration duration) {
  world_.checker.AddMapHook([this] { OnMapChanged(); });
  if (world_.has_faults && random_.Chance(0.15))
    world_.loop.After(DrawBetween(random_, duration / 4, duration), [this] { LoseShard(); });
  Step();
}

void ShardOperator::Step() {
  world_.loop.After(DrawDuration(random_, absl::Milliseconds(60)), [this] { Step(); });
  Node* const node = world_.root().DrawResponsiveNode(random_);
  if (node == nullptr) return;
  for (const auto& shard : world_.shards) {
    if (shard->is_lost() && etcd::FindShard(world_.checker.map(), shard->name) != nullptr &&
        random_.Chance(0.3))
      Remove(*node, *shard);
  }
  if (!is_active_ || random_.Chance(compaction_probability_)) CompactMovedRanges(*node);
  if (is_active_) Act(*node);
}

void ShardOperator::Act(Node& node) {
  const shardpb::ShardMap& map = world_.checker.map();
  const Shard& shard = *DrawFrom(random_, world_.shards);
  if (draining_ != nullptr && etcd::FindShard(map, draining_->name) == nullptr) draining_ = nullptr;
  if (shard.is_lost()) return;
  if (!shard.is_root() && etcd::FindShard(map, shard.name) == nullptr) return Add(node, shard);
  if (random_.Chance(0.05))
    return Compact(node, world_.history.DrawPastRevision(~KeyMask(), random_));
  if (random_.Chance(0.1)) return Align(node);
  if (!shard.is_root() && random_.Chance(0.03)) draining_ = &shard;
  if (draining_ != nullptr) return Drain(node, *draining_);
  if (map.move().state() != shardpb::Move::RUNNING || random_.Chance(0.1))
    Move(node, DrawFrom(random_, kMovablePrefixes), shard.name);
}

void ShardOperator::OnMapChanged() {
  if (!is_active_ || etcd::FindMovingRange(world_.checker.map()) == nullptr ||
      !random_.Chance(abort_probability_))
    return;
  const absl::Duration mean_delay = absl::Milliseconds(2 << random_.Below(6));
  world_.loop.After(DrawDuration(random_, mean_delay), [this] {
    if (Node* const node = world_.root().DrawResponsiveNode(random_)) Abort(*node);
  });
}

void ShardOperator::LoseShard() {
  Shard& shard = *world_.shards[random_.Between(1, world_.shards.size() - 1)];
  for (const auto& node : shard.nodes) node->Retire();
  world_.checker.OnShardLost(shard.name);
}

cluster::ShardCallback<shardpb::ShardMap> ShardOperator::RecordResult(const char* action) {
  return [this, action](const absl::StatusOr<shardpb::ShardMap>& map) {
    world_.Record(NodeId(), action, {{"ok", map.ok()}}, map.status().message());
  };
}

void ShardOperator::Add(Node& node, const Shard& shard) {
  shardpb::AddShardRequest request;
  request.set_name(shard.name);
  request.add_endpoints(ClientUrlOf(shard.name, DrawFrom(random_, shard.nodes)->id()));
  node.member().sharding()->AddShard(request, Deadline(), RecordResult("add-shard"));
}

void ShardOperator::Remove(Node& node, const Shard& shard) {
  shardpb::RemoveShardRequest request;
  request.set_name(shard.name);
  request.set_discard_data(shard.is_lost());
  node.member().sharding()->RemoveShard(request, Deadline(), RecordResult("remove-shard"));
}

void ShardOperator::Drain(Node& node, const Shard& shard) {
  const shardpb::ShardMap& map = world_.checker.map();
  CompactMovedRanges(node);
  Remove(node, shard);
  for (const shardpb::Range& range : map.ranges()) {
    if (range.owner() == shard.name) return Move(node, range.prefix(), etcd::kRootShard);
  }
}

void ShardOperator::Move(Node& node, const std::string& prefix, const std::string& destination) {
  shardpb::MoveRequest request;
  request.set_prefix(prefix);
  request.set_destination(destination);
  request.set_force(random_.Chance(0.7));
  request.set_observe_ms(request.force() ? 0 : 100);
  node.member().sharding()->StartMove(request, Deadline(), RecordResult("start-move"));
}

void ShardOperator::Abort(Node& node) {
  shardpb::AbortMoveRequest request;
  request.set_prefix(world_.checker.map().move().prefix());
  node.member().sharding()->AbortMove(request, Deadline(), RecordResult("abort-move"));
}

// A compaction at the final revision must not start the purge, and one at the next revision must.
void ShardOperator::CompactMovedRanges(Node& node) {
  for (const shardpb::Range& range : world_.checker.map().ranges()) {
    if (range.phase() == shardpb::Range::MOVED &&
        world_.history.compact_revision() <= range.final_revision())
      return Compact(node, range.final_revision() + (random_.Chance(0.8) ? 1 : 0));
  }
}

void ShardOperator::Compact(Node& node, kv::Revision revision) {
  const auto propose = [&node, revision](const absl::Status& status) {
    if (status.ok()) node.Write({kv::CompactRequest{revision}, {}}, [](const WriteReply&) {});
  };
  // Without the preparation, the compaction may overtake a copy.
  if (!kv::IsSharded(node.member().View()->shard_state()) || random_.Chance(0.3))
    return propose(absl::OkStatus());
  node.member().sharding()->PrepareCompaction(revision, Deadline(), propose);
}

// Reads across shards and backups rely on this: every key can be read at the aligned revision, and
// has all previously acknowledged writes there.
void ShardOperator::Align(Node& node) {
  if (!kv::IsSharded(node.member().View()->shard_state())) return;
  const kv::Revision min_revision = world_.history.AcknowledgedRevision(~KeyMask());
  node.member().sharding()->Align(
      {}, Deadline(), [this, min_revision](absl::StatusOr<kv::Revision> revision) {
        if (!revision.ok()) return;
        world_.Record(NodeId(), "aligned", {{"revision", static_cast<uint64_t>(*revision)}});
        world_.shard_coverage.Hit(ShardPoint::kRevisionsAligned);
        if (*revision < min_revision)
          world_.verdict.Fail(Concat("W3: the shards were aligned at revision ", *revision,
                                     " after revision ", min_revision, " was acknowledged"));
        world_.history.OnAcknowledged(~KeyMask(), *revision);
      });
}

}  // namespace synod::sim
