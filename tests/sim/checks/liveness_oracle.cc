#include "tests/sim/checks/liveness_oracle.h"

#include <algorithm>
#include <utility>

namespace synod::sim {

bool LivenessOracle::IsHealthyVoter(NodeId node) const {
  const std::vector<NodeId>& voters = observer_.latest().voters;
  return !In(faulty_disks_, node) && std::find(voters.begin(), voters.end(), node) != voters.end();
}

std::vector<uint64_t> LivenessOracle::HealthyVoters() const {
  std::vector<uint64_t> ids;
  for (const NodeId voter : observer_.latest().voters) {
    if (!In(faulty_disks_, voter)) ids.push_back(voter.value());
  }
  return ids;
}

NodeSet LivenessOracle::DrawCore(Random& random) const {
  std::vector<uint64_t> ids = HealthyVoters();
  const size_t majority = observer_.latest().voters.size() / 2 + 1;
  if (!observer_.Settled() || ids.size() < majority) return kAllNodes;
  for (size_t i = ids.size(); i > 1; --i) std::swap(ids[i - 1], ids[random.Below(i)]);
  NodeSet core = 0;
  for (size_t i = 0; i < majority; ++i) {
    core |= NodeSet{1} << ids[i];
    if (!nodes_[ids[i] - 1]->may_vote()) return kAllNodes;
  }
  return core;
}

bool LivenessOracle::IsMember(const Node& node) const {
  const std::vector<NodeId>& members = observer_.latest().members;
  return std::find(members.begin(), members.end(), node.id()) != members.end();
}

bool LivenessOracle::HasServingLeader(NodeSet core) const {
  return std::any_of(nodes_.begin(), nodes_.end(), [&](const auto& node) {
    return In(core, node->id()) && node->Joined() && node->Status()->leader_serving;
  });
}

bool LivenessOracle::BootstrapFailed() const {
  size_t may_vote = 0;  // Nodes that may vote and have not lost any votes.
  bool any_voter_lost = false;
  for (const NodeId voter : observer_.latest().voters) {
    const Node& node = *nodes_[voter.value() - 1];
    // A node that knows the incarnations propagates them to the others.
    if (const auto status = node.Status(); status && status->configuration_slot) return false;
    any_voter_lost = any_voter_lost || (node.wiped() && node.retired());
    if (node.may_vote() && !node.wiped() && !node.log_corrupted()) ++may_vote;
  }
  return any_voter_lost && may_vote < observer_.latest().voters.size() / 2 + 1;
}

bool LivenessOracle::WaitsForSnapshots(NodeSet core) const {
  const std::vector<NodeId>& voters = observer_.latest().voters;
  size_t ready = 0;
  bool any_fetching = false;
  for (const NodeId voter : voters) {
    const Node& node = *nodes_[voter.value() - 1];
    if (!In(core, voter) || !node.running()) continue;
    any_fetching = any_fetching || node.fetching();
    if (!node.fetching()) ++ready;
  }
  return any_fetching && ready < voters.size() / 2 + 1;
}

}  // namespace synod::sim
