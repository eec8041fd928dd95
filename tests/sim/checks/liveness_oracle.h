// Who among a run's nodes can take part, and what may be expected of them, once a part of the
// cluster or all of it has been healed.
//
// Thread-safety: none; one run owns it.
#ifndef SYNOD_TESTS_SIM_CHECKS_LIVENESS_ORACLE_H_
#define SYNOD_TESTS_SIM_CHECKS_LIVENESS_ORACLE_H_

#include <cstdint>
#include <memory>
#include <vector>

#include "common/base/random.h"
#include "tests/sim/checks/observer.h"
#include "tests/sim/node/node.h"

namespace synod::sim {

// Nodes, one bit each.
using NodeSet = uint64_t;
inline constexpr NodeSet kAllNodes = ~NodeSet{0};
constexpr bool In(NodeSet nodes, NodeId node) {
  return (nodes >> node.value() & 1) != 0;
}

class LivenessOracle {
 public:
  // `frail`: whose disks fail. All outlive the census.
  LivenessOracle(const Observer& observer, const std::vector<std::unique_ptr<Node>>& nodes,
                 const NodeSet& faulty_disks)
      : observer_(observer), nodes_(nodes), faulty_disks_(faulty_disks) {}

  // Voters of the newest configuration whose disks are sound.
  bool IsHealthyVoter(NodeId node) const;
  std::vector<uint64_t> HealthyVoters() const;

  // Nodes that could make progress without the others: a majority, or all when more may be needed
  // (a change of configuration is under way, or a log has never voted: incarnations.h).
  NodeSet DrawCore(Random& random) const;

  bool IsMember(const Node& node) const;
  // Must have everything in the end.
  bool MustConverge(const Node& node) const {
    return IsMember(node) && node.started() && !node.wiped() && !node.retired();
  }

  bool HasServingLeader(NodeSet core) const;

  // A minority of the founders lost their disks before the others had met all of them or learned
  // that a leader had named them. Those who are left cannot tell that they never voted, and never
  // will (incarnations.h); with a damaged log among the others they may be too few for a quorum,
  // and such a cluster has to be made anew. No leader may be expected of it.
  bool BootstrapFailed() const;

  // Too few voters of the core are left without those who fetch a snapshot: nobody votes in slots
  // far above what it knows (configuration.h).
  bool WaitsForSnapshots(NodeSet core) const;

 private:
  const Observer& observer_;
  const std::vector<std::unique_ptr<Node>>& nodes_;
  const NodeSet& faulty_disks_;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CHECKS_LIVENESS_ORACLE_H_
