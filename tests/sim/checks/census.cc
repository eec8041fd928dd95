#include "tests/sim/checks/census.h"

#include <algorithm>
#include <utility>

namespace synod::sim {

bool Census::IsSoundVoter(NodeId node) const {
  const std::vector<NodeId>& voters = observer_.latest().voters;
  return !In(frail_, node) && std::find(voters.begin(), voters.end(), node) != voters.end();
}

std::vector<uint64_t> Census::SoundVoters() const {
  std::vector<uint64_t> ids;
  for (const NodeId voter : observer_.latest().voters) {
    if (!In(frail_, voter)) ids.push_back(voter.value());
  }
  return ids;
}

NodeSet Census::DrawCore(Random& random) const {
  std::vector<uint64_t> ids = SoundVoters();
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

bool Census::IsMember(const Node& node) const {
  const std::vector<NodeId>& members = observer_.latest().members;
  return std::find(members.begin(), members.end(), node.id()) != members.end();
}

bool Census::SomebodyServes(NodeSet core) const {
  return std::any_of(nodes_.begin(), nodes_.end(), [&](const auto& node) {
    return In(core, node->id()) && node->Joined() && node->Status()->leader_serves;
  });
}

bool Census::Stillborn() const {
  size_t may_vote = 0;  // and remember all their votes
  bool somebody_lost = false;
  for (const NodeId voter : observer_.latest().voters) {
    const Node& node = *nodes_[voter.value() - 1];
    // A node that knows the incarnations teaches them.
    if (const auto status = node.Status(); status && status->configuration_slot) return false;
    somebody_lost = somebody_lost || (node.wiped() && node.retired());
    if (node.may_vote() && !node.wiped() && !node.log_struck()) ++may_vote;
  }
  return somebody_lost && may_vote < observer_.latest().voters.size() / 2 + 1;
}

bool Census::WaitsForSnapshots(NodeSet core) const {
  const std::vector<NodeId>& voters = observer_.latest().voters;
  size_t ready = 0;
  bool some_fetch = false;
  for (const NodeId voter : voters) {
    const Node& node = *nodes_[voter.value() - 1];
    if (!In(core, voter) || !node.running()) continue;
    some_fetch = some_fetch || node.fetching();
    if (!node.fetching()) ++ready;
  }
  return some_fetch && ready < voters.size() / 2 + 1;
}

}  // namespace synod::sim
