#include "tests/sim/liveness_oracle.h"

#include <algorithm>
#include <functional>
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

NodeSet LivenessOracle::DrawHealthyMajority(Random& random, NodeId absent_node) const {
  std::vector<uint64_t> ids = HealthyVoters();
  const size_t majority_size = observer_.latest_epoch().voters.size() / 2 + 1;
  if (!observer_.IsMembershipSettled() || ids.size() < majority_size) return kAllNodes;
  for (size_t i = ids.size(); i > 1; --i) std::swap(ids[i - 1], ids[random.Below(i)]);
  if (absent_node) {
    std::ranges::sort(ids, std::greater(),
                      [&](uint64_t id) { return std::pair(NodeId(id) == absent_node, id); });
  }
  NodeSet selected_nodes = 0;
  for (size_t i = 0; i < majority_size; ++i) {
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
  size_t num_usable_voters = 0;  // Nodes that are allowed to vote and have lost no votes.
  bool has_lost_voter = false;
  for (const NodeId voter : observer_.latest_epoch().voters) {
    const Node& node = *nodes_[voter.value() - 1];
    // Bootstrap can still succeed if any node has applied a configuration. That node knows the IDs
    // of all members' logs (see services/paxos/incarnations.h) and passes them on to the other
    // nodes.
    if (const auto status = node.Status(); status && status->configuration_slot) return false;
    has_lost_voter = has_lost_voter || (node.wiped() && node.retired());
    if (node.may_vote() && !node.wiped() && !node.log_corrupted()) ++num_usable_voters;
  }
  return has_lost_voter && num_usable_voters < observer_.latest_epoch().voters.size() / 2 + 1;
}

bool LivenessOracle::IsWaitingForSnapshots(NodeSet healed_nodes) const {
  const std::vector<NodeId>& voters = observer_.latest_epoch().voters;
  size_t num_ready_voters = 0;
  bool is_any_voter_fetching = false;
  for (const NodeId voter : voters) {
    const Node& node = *nodes_[voter.value() - 1];
    if (!ContainsNode(healed_nodes, voter) || !node.running()) continue;
    is_any_voter_fetching = is_any_voter_fetching || node.IsFetchingSnapshot();
    if (!node.IsFetchingSnapshot()) ++num_ready_voters;
  }
  return is_any_voter_fetching && num_ready_voters < voters.size() / 2 + 1;
}

bool LivenessOracle::IsStranded(const Node& node) const {
  bool is_behind = false;
  for (const auto& peer : nodes_) {
    if (!MustConverge(*peer) || !peer->HasJoined()) continue;
    // A member that has set its damaged state aside is still ahead by its log.
    if (std::max(peer->applied(), peer->truncated_through()) <= node.applied()) continue;
    if (!peer->NeedsNewState() || peer->truncated_through() <= node.applied()) return false;
    is_behind = true;
  }
  return is_behind;
}

bool LivenessOracle::CanRegainState(const Node& node) const {
  // A member that has applied nothing has no snapshot to offer.
  const Slot min_slot = std::max({node.applied(), node.truncated_through(), Slot(1)});
  return std::ranges::any_of(nodes_, [&](const auto& peer) {
    return MustConverge(*peer) && peer->HasJoined() && IsHealthyVoter(peer->id()) &&
           !peer->NeedsNewState() && !IsStranded(*peer) && peer->applied() >= min_slot;
  });
}

}  // namespace synod::sim
