// A barrier is a write that is sent after all faults have been healed, to check that the cluster
// makes progress. Each barrier targets one node or balancer and is retried until an attempt
// succeeds. The node or balancer has then "passed" its barrier.
#ifndef SYNOD_TESTS_SIM_CLIENTS_BARRIERS_H_
#define SYNOD_TESTS_SIM_CLIENTS_BARRIERS_H_

#include <cstdint>
#include <set>
#include <string>

#include "tests/sim/clients/balancer.h"
#include "tests/sim/clients/deliver.h"
#include "tests/sim/node/node.h"
#include "tests/sim/world/world.h"

namespace synod::sim {

class Barriers {
 public:
  Barriers(World& world, History& history) : world_(world), history_(history) {}

  // Starts a barrier. `timeout` applies to the first attempt and grows with each retry. Retries
  // stop if the node is shut down permanently (Node::Retire()).
  void Begin(Node& node, absl::Duration timeout);
  void Begin(Balancer& balancer, absl::Duration timeout);

  bool HasPassed(const Node& node) const { return passed_nodes_.contains(node.id()); }
  bool HasPassed(const Balancer& balancer) const { return passed_balancers_.contains(&balancer); }

 private:
  size_t AddWriteToHistory(const std::string& key);   // Returns the index in `history_`.
  bool RecordReply(size_t operation, Reply&& reply);  // Returns true if the write succeeded.

  World& world_;
  History& history_;
  std::set<NodeId> passed_nodes_;  // Nodes that have passed their barrier.
  std::set<const Balancer*> passed_balancers_;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CLIENTS_BARRIERS_H_
