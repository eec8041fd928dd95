#include "tests/sim/liveness_oracle.h"

#include <algorithm>
#include <utility>

namespace synod::sim {

bool LivenessOracle::IsHealthyVoter(NodeId node) const {
  const std::vector<NodeId>& voters = observer_.latest_epoch().voters;
  return !ContainsNode(faulty_disks_, node) &&
         std::find(voters.begin(), voters.end(), node) != voters.end();
}

std::vector<uint64_t> LivenessOracle::HealthyVoters() const {
  std::vector<uint64_t> ids;
  for (const NodeId voter : observer_.latest_epoch().voters) {
    if (!ContainsNode(faulty_disks_, voter)) ids.push_back(voter.value());
  }
  return ids;
}

NodeSet LivenessOracle::DrawHealthyMajority(Random& random) const {
  std::vector<uint64_t> ids = HealthyVoters();
  const size_t majority = observer_.latest_epoch().voters.size() / 2 + 1;
  if (!observer_.IsMembershipSettled() || ids.size() < majority) return kAllNodes;
  for (size_t i = ids.size(); i > 1; --i) std::swap(ids[i - 1], ids[random.Below(i)]);
  NodeSet selected_nodes = 0;
  for (size_t i = 0; i < majority; ++i) {
    selected_nodes |= NodeSet{1} << ids[i];
    if (!nodes_[ids[i] - 1]->may_vote()) return kAllNodes;
  }
  return selected_nodes;
}

bool LivenessOracle::IsMember(const Node& node) const {
  const std::vector<NodeId>& members = observer_.latest_epoch().members;
  return std::find(members.begin(), members.end(), node.id()) != members.end();
}

bool LivenessOracle::HasServingLeader(NodeSet healed_nodes) const {
  return std::any_of(nodes_.begin(), nodes_.end(), [&](const auto& node) {
    return ContainsNode(healed_nodes, node->id()) && node->HasJoined() &&
           node->Status()->leader_serving;
  });
}

bool LivenessOracle::HasBootstrapFailed() const {
  size_t usable_voters = 0;  // Nodes that may vote and have not lost any votes.
  bool any_voter_lost = false;
  for (const NodeId voter : observer_.latest_epoch().voters) {
    const Node& node = *nodes_[voter.value() - 1];
    // A node that has applied a configuration knows all incarnations and propagates them to the
    // others.
    if (const auto status = node.Status(); status && status->configuration_slot) return false;
    any_voter_lost = any_voter_lost || (node.wiped() && node.retired());
    if (node.may_vote() && !node.wiped() && !node.log_corrupted()) ++usable_voters;
  }
  return any_voter_lost && usable_voters < observer_.latest_epoch().voters.size() / 2 + 1;
}

bool LivenessOracle::IsWaitingForSnapshots(NodeSet healed_nodes) const {
  const std::vector<NodeId>& voters = observer_.latest_epoch().voters;
  size_t ready_voters = 0;
  bool any_fetching = false;
  for (const NodeId voter : voters) {
    const Node& node = *nodes_[voter.value() - 1];
    if (!ContainsNode(healed_nodes, voter) || !node.running()) continue;
    any_fetching = any_fetching || node.fetching();
    if (!node.fetching()) ++ready_voters;
  }
  return any_fetching && ready_voters < voters.size() / 2 + 1;
}

}  // namespace synod::sim
