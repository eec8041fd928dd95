// Tells the liveness checks what progress to expect from each node after some or all of the nodes
// have been healed.
//
// Not thread-safe. Owned by a single run.
#ifndef SYNOD_TESTS_SIM_LIVENESS_ORACLE_H_
#define SYNOD_TESTS_SIM_LIVENESS_ORACLE_H_

#include <cstdint>
#include <memory>
#include <vector>

#include "common/base/random.h"
#include "tests/sim/checks/observer.h"
#include "tests/sim/node/node.h"

namespace synod::sim {

// A bit set indexed by node ID.
using NodeSet = uint64_t;
inline constexpr NodeSet kAllNodes = ~NodeSet{0};
constexpr bool ContainsNode(NodeSet nodes, NodeId node) {
  return (nodes >> node.value() & 1) != 0;
}

class LivenessOracle {
 public:
  // `faulty_disks` is the set of nodes whose disks may lose data. All arguments must outlive the
  // oracle.
  LivenessOracle(const Observer& observer, const std::vector<std::unique_ptr<Node>>& nodes,
                 const NodeSet& faulty_disks)
      : observer_(observer), nodes_(nodes), faulty_disks_(faulty_disks) {}

  // A node is a healthy voter if it is a voter in the latest configuration and its disk is not
  // faulty.
  bool IsHealthyVoter(NodeId node) const;
  std::vector<uint64_t> HealthyVoters() const;

  // Returns a random majority that can make progress without the other nodes. Returns kAllNodes if
  // a majority might not be enough, for example because a configuration change is in progress or
  // because a node with a new log is not yet allowed to vote (paxos/incarnations.h).
  // If `absent_node` is set, prefers that node and the newest members, which it may not know.
  NodeSet DrawHealthyMajority(Random& random, NodeId absent_node) const;

  bool IsMember(const Node& node) const;
  // Returns true if the node must eventually apply every chosen slot.
  bool MustConverge(const Node& node) const {
    return IsMember(node) && node.started() && !node.wiped() && !node.retired();
  }

  bool HasServingLeader(NodeSet healed_nodes) const;

  // Returns true if the cluster can never elect a leader and must be recreated. Each node's log is
  // identified by a random number called its incarnation (paxos/incarnations.h). During bootstrap,
  // a node may vote only after all other initial members have acknowledged its incarnation, or
  // after a leader has recorded the incarnation. If a member loses its disk before then, the nodes
  // that are still waiting are never allowed to vote. If another node also has a corrupt log, too
  // few voters may remain for a quorum.
  bool HasBootstrapFailed() const;

  // Returns true if `healed_nodes` cannot form a quorum until some of its voters have finished
  // fetching a snapshot. Those voters are too far behind to count: a node can vote only in a
  // limited window above its last known chosen slot (paxos/configuration.h).
  bool IsWaitingForSnapshots(NodeSet healed_nodes) const;

  // Returns true if an intact voter can send `node` a snapshot. Requires node.HasJoined().
  bool CanRegainState(const Node& node) const;

 private:
  // Returns true if `node` is behind and can never catch up, because every member that is ahead
  // has a damaged state and has truncated the slots that `node` needs.
  bool IsStranded(const Node& node) const;

  const Observer& observer_;
  const std::vector<std::unique_ptr<Node>>& nodes_;
  const NodeSet& faulty_disks_;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_LIVENESS_ORACLE_H_
