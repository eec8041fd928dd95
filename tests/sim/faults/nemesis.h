// The nemesis (Jepsen's term for a fault injector) executes a fault schedule. It injects each fault
// at the scheduled time and reverts the fault when its duration has elapsed.
#ifndef SYNOD_TESTS_SIM_FAULTS_NEMESIS_H_
#define SYNOD_TESTS_SIM_FAULTS_NEMESIS_H_

#include <cstdint>
#include <functional>
#include <memory>
#include <vector>

#include "tests/sim/clients/balancer.h"
#include "tests/sim/faults/fault.h"
#include "tests/sim/faults/operator.h"
#include "tests/sim/node/node.h"
#include "tests/sim/world/network.h"
#include "tests/sim/world/world.h"

namespace synod::sim {

class Nemesis {
 public:
  Nemesis(World& world, Network& network, Operator& op,
          const std::vector<std::unique_ptr<Node>>& nodes,
          const std::vector<std::unique_ptr<Balancer>>& balancers)
      : world_(world), network_(network), operator_(op), nodes_(nodes), balancers_(balancers) {}

  // Must be called only once. `schedule` must outlive the run. Faults that refer to a nonexistent
  // node are skipped.
  void Start(const Schedule& schedule);
  // Injects `fault`, which must outlive the run, immediately. Must follow Start().
  void Inject(const PlannedFault& fault);
  // Stops injecting faults. Faults that are already active stay in effect until Heal() is called.
  void Stop() { active_ = false; }

  // Reverts all active faults. A stopped node is restarted only if it is in `nodes_to_restart`,
  // which is a bit set indexed by node ID.
  void Heal(uint64_t nodes_to_restart);

  uint64_t num_injected() const { return num_injected_; }

 private:
  void ArmSnapshotFault(Node& node, const PlannedFault& fault);  // Fires during a later transfer.
  void InjectDiskFault(Node& node, const PlannedFault& fault);
  void InjectReadErrors(const PlannedFault& fault);
  void InjectRepairFault(Node& node, const PlannedFault& fault);
  void InjectLinkFault(const PlannedFault& fault);
  void InjectAdminOperation(const PlannedFault& fault);
  void InjectBalancerFault(const PlannedFault& fault);
  void Crash(Node& node, absl::Duration downtime, bool power_loss);
  void InjectDiskErrors(Node& node, Disk::ErrorMode mode, absl::Duration duration);
  void CutLinks(absl::Duration duration, const std::function<bool(NodeId, NodeId)>& is_cut);
  void ClogNodesInRandomOrder(const PlannedFault& fault);  // See Network::Clog().
  void After(absl::Duration delay, std::function<void()> action);
  Node* FindNode(NodeId id);

  World& world_;
  Network& network_;
  Operator& operator_;
  const std::vector<std::unique_ptr<Node>>& nodes_;
  const std::vector<std::unique_ptr<Balancer>>& balancers_;
  bool active_ = false;
  uint64_t num_injected_ = 0;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_FAULTS_NEMESIS_H_
