#include "tests/sim/sharding/shard.h"

#include <algorithm>

#include "common/base/check.h"

namespace synod::sim {

Shard::Shard(World& parent, int num_nodes, NodeOptions options,
             const NetworkOptions& network_options, Random random)
    : name(options.shard),
      uuid(0, random.Next() | 1),
      world(parent, name),
      network(world, network_options, random.Fork(), num_nodes),
      observer(world, num_nodes, num_nodes, options.replica.window),
      coverage_tracker(world, options.replica.max_promise_bytes) {
  options.replica.candidate_uuid = uuid;
  for (int i = 1; i <= num_nodes; ++i) options.voters.emplace_back(i);
  for (const NodeId id : options.voters) {
    options.replica.self = id;
    nodes.push_back(std::make_unique<Node>(
        world, Node::Deps{network, observer, coverage_tracker, nodes, &lease_checker}, options,
        random.Fork()));
    std::vector<NodeId> peers = options.voters;
    std::erase(peers, id);
    nodes.back()->SetContacts(std::move(peers));
  }
}

Node* Shard::FindLeader() const {
  Node* leader = nullptr;
  for (const auto& node : nodes) {
    const auto status = node->Status();
    if (status && status->role == paxos::Role::kLeader &&
        (leader == nullptr || status->leader_ballot > leader->Status()->leader_ballot))
      leader = node.get();
  }
  return leader;
}

Node* Shard::DrawResponsiveNode(Random& random) const {
  Node& node = *DrawFrom(random, nodes);
  return node.HasJoined() && !node.paused() ? &node : nullptr;
}

Shard& ShardedWorld::ShardNamed(absl::string_view name) const {
  const auto found =
      std::ranges::find_if(shards, [name](const auto& shard) { return shard->name == name; });
  SYNOD_CHECK(found != shards.end()) << "unknown shard '" << name << "'";
  return **found;
}

void ShardedWorld::CountFault(MoveFault fault, const Shard& shard) {
  for (const shardpb::Range& range : checker.map().ranges()) {
    bool is_involved =
        shard.is_root() || range.owner() == shard.name || range.other() == shard.name;
    if (fault == MoveFault::kOwnerLeaderCrashed) is_involved = range.owner() == shard.name;
    if (fault == MoveFault::kOtherLeaderCrashed) is_involved = range.other() == shard.name;
    const auto phase = static_cast<size_t>(range.phase() - shardpb::Range::COPYING);
    if (is_involved && phase < kNumMovePhases) shard_coverage.Hit(fault, phase);
  }
}

}  // namespace synod::sim
