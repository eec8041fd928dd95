// A simulated cluster administrator. It adds, promotes, and removes members and transfers
// leadership, without waiting for the result. It never causes a configuration in which the nodes
// with faulty disks could form a majority.
//
// In some runs, the operator sends its requests to a random node, as a client would. In the others,
// it proposes configurations directly on the leader. That exposes the consensus core to changes
// that the production safety checks would reject, such as adding a member while another is down.
//
// Not thread-safe. Owned by a single run.
#ifndef SYNOD_TESTS_SIM_FAULTS_OPERATOR_H_
#define SYNOD_TESTS_SIM_FAULTS_OPERATOR_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <set>
#include <vector>

#include "common/base/random.h"
#include "services/cluster/interface/member_change.h"
#include "services/paxos/configuration.h"
#include "tests/sim/checks/observer.h"
#include "tests/sim/node/node.h"
#include "tests/sim/world/world.h"

namespace synod::sim {

class Operator {
 public:
  struct Options {
    uint64_t faulty_disks = 0;  // Bit set of the nodes that may lose data.
    bool propose_directly = false;
  };

  // The nodes that are not in the initial configuration are spares that may be added.
  Operator(World& world, Observer& observer, const std::vector<std::unique_ptr<Node>>& nodes,
           Options options)
      : world_(world), observer_(observer), nodes_(nodes), options_(options) {}

  // Each operation is a no-op if there is no leader or no suitable change.
  void AddMember(Random random);
  void PromoteMember(Random random);
  void RemoveMember(Random random);
  void TransferLeadership(Random random);

 private:
  Node* Leader() const;
  bool HasFaultyDisk(NodeId node) const { return (options_.faulty_disks >> node.value() & 1) != 0; }
  // Returns whether the healthy voters form a majority, even if all pending removals take effect.
  bool IsSafe(const std::vector<NodeId>& voters) const;
  // Proposes `members` on the leader if they are safe.
  void ProposeIfSafe(Node& leader, std::vector<paxos::ConfigMember> members) const;
  // Sends `change` to a random node. `on_resolved` runs only if the outcome becomes known.
  void Request(cluster::MemberChange change, Random& random, std::function<void()> on_resolved);

  World& world_;
  Observer& observer_;
  const std::vector<std::unique_ptr<Node>>& nodes_;
  const Options options_;

  // Requests that may still take effect.
  size_t pending_additions_ = 0;
  std::multiset<NodeId> pending_removals_;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_FAULTS_OPERATOR_H_
