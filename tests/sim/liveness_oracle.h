// Determines which nodes can participate, and what progress to expect from them, after part or all
// of the cluster has been healed.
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

  // A healthy voter is a voter in the latest configuration whose disk is not faulty.
  bool IsHealthyVoter(NodeId node) const;
  std::vector<uint64_t> HealthyVoters() const;

  // Returns a random majority that can make progress without the other nodes. Returns all nodes if
  // a majority may not suffice, for example because a configuration change is in progress or a log
  // is not yet allowed to vote (incarnations.h).
  NodeSet DrawHealthyMajority(Random& random) const;

  bool IsMember(const Node& node) const;
  // Returns true if the node must eventually apply every chosen slot.
  bool MustConverge(const Node& node) const {
    return IsMember(node) && node.started() && !node.wiped() && !node.retired();
  }

  bool HasServingLeader(NodeSet healed_nodes) const;

  // Returns true if the cluster can never elect a leader and must be recreated. This can happen if
  // a minority of the initial members lose their disks before the others have recorded all
  // incarnations or learned them from a leader. The remaining members then cannot prove that they
  // never voted, so they are never allowed to vote (incarnations.h). Together with a corrupt log on
  // another node, this can leave too few voters for a quorum.
  bool HasBootstrapFailed() const;

  // Returns true if `healed_nodes` lacks a quorum without the voters that are fetching a snapshot.
  // Such voters cannot vote in slots far beyond their chosen prefix (configuration.h).
  bool IsWaitingForSnapshots(NodeSet healed_nodes) const;

 private:
  const Observer& observer_;
  const std::vector<std::unique_ptr<Node>>& nodes_;
  const NodeSet& faulty_disks_;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_LIVENESS_ORACLE_H_
