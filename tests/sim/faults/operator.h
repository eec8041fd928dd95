// A simulated cluster administrator. It adds, promotes, and removes members and transfers
// leadership, one step at a time and without waiting for the result. It never proposes a
// configuration in which the nodes with faulty disks could form a majority.
#ifndef SYNOD_TESTS_SIM_FAULTS_OPERATOR_H_
#define SYNOD_TESTS_SIM_FAULTS_OPERATOR_H_

#include <cstdint>
#include <memory>
#include <vector>

#include "common/base/random.h"
#include "services/paxos/configuration.h"
#include "tests/sim/checks/observer.h"
#include "tests/sim/node/node.h"
#include "tests/sim/world/world.h"

namespace synod::sim {

class Operator {
 public:
  // All nodes after the first `num_initial_nodes` are spares that may join. `faulty_disks` is a bit
  // set of the nodes that may lose data.
  Operator(World& world, const Observer& observer, const std::vector<std::unique_ptr<Node>>& nodes,
           int num_initial_nodes, uint64_t faulty_disks)
      : world_(world),
        observer_(observer),
        nodes_(nodes),
        next_spare_(static_cast<size_t>(num_initial_nodes)),
        faulty_disks_(faulty_disks) {}

  // Each operation is a no-op if there is no leader or no suitable change.
  void AddMember();
  void PromoteMember();
  void RemoveMember(Random random);
  void TransferLeadership(Random random);

 private:
  Node* Leader() const;
  bool IsSafe(const std::vector<paxos::ConfigMember>& next_members) const;

  World& world_;
  const Observer& observer_;
  const std::vector<std::unique_ptr<Node>>& nodes_;
  size_t next_spare_;
  const uint64_t faulty_disks_;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_FAULTS_OPERATOR_H_
