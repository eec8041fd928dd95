// Executes a fault schedule. Injects each fault at its scheduled time and reverts it after its
// duration.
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
  // Stops injecting faults. Active faults are no longer reverted automatically.
  void Stop() { active_ = false; }

  // Reverts all active faults. Restarts only the stopped nodes in `nodes_to_restart`, a bit set
  // indexed by node ID.
  void Heal(uint64_t nodes_to_restart);

  uint64_t num_injected() const { return num_injected_; }

 private:
  void Inject(const PlannedFault& fault);
  void ArmSnapshotFault(Node& node, const PlannedFault& fault);
  void InjectIntoDisk(Node& node, const PlannedFault& fault);
  void InjectIntoLinks(const PlannedFault& fault);
  void InjectAdminOperation(const PlannedFault& fault);
  void InjectIntoBalancer(const PlannedFault& fault);
  void Crash(Node& node, absl::Duration downtime, bool power_loss);
  void InjectDiskErrors(Node& node, Disk::ErrorMode mode, absl::Duration duration);
  void CutLinks(absl::Duration duration, const std::function<bool(NodeId, NodeId)>& is_cut);
  void Swizzle(const PlannedFault& fault);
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
