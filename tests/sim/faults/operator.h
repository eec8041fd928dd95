// A simulated cluster administrator. It adds, promotes, and removes members, and it transfers
// leadership. It does not wait for these operations to complete. It never creates a configuration
// in which the nodes with faulty disks could form a majority.
//
// In some runs, the operator sends its requests to a random node, as a client would. In the other
// runs, it proposes configurations directly on the leader. Direct proposals expose the Paxos core
// to changes that the production safety checks would reject, such as adding a member while another
// member is down.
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
#include "services/paxos/configuration.h"
#include "services/replication/interface/member_change.h"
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

  // `nodes` includes the spare nodes. A spare node is not in the initial configuration, but the
  // operator may add it later.
  Operator(World& world, Observer& observer, const std::vector<std::unique_ptr<Node>>& nodes,
           Options options)
      : world_(world), observer_(observer), nodes_(nodes), options_(options) {}

  // These methods do nothing if there is no leader or if no suitable change is possible.
  void AddMember(Random random);
  void PromoteMember(Random random);
  void RemoveMember(Random random);
  void TransferLeadership(Random random);

 private:
  Node* FindLeader() const;
  bool HasFaultyDisk(NodeId node) const { return (options_.faulty_disks >> node.value() & 1) != 0; }
  // Returns true if the voters with healthy disks would still form a majority of `voters` after all
  // pending removals have taken effect.
  bool IsSafe(const std::vector<NodeId>& voters) const;
  // Makes `leader` propose a configuration that consists of `members`, provided that its voters
  // pass IsSafe().
  void ProposeIfSafe(Node& leader, std::vector<paxos::ConfigMember> members) const;
  // Sends `change` to a random node. `on_resolved` runs only if the outcome becomes known.
  void RequestChange(cluster::MemberChange change, Random& random,
                     std::function<void()> on_resolved);

  World& world_;
  Observer& observer_;
  const std::vector<std::unique_ptr<Node>>& nodes_;
  const Options options_;

  // Additions and removals that have been requested and may still take effect.
  size_t num_pending_additions_ = 0;
  std::multiset<NodeId> pending_removals_;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_FAULTS_OPERATOR_H_
