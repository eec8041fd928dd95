// The clusters of a sharded run, and the state that all of its components share.
//
// Not thread-safe. Owned by a single run.
#ifndef SYNOD_TESTS_SIM_SHARDING_SHARD_H_
#define SYNOD_TESTS_SIM_SHARDING_SHARD_H_

#include <functional>
#include <memory>
#include <ostream>
#include <string>
#include <vector>

#include "services/replication/interface/sharding.h"
#include "tests/sim/faults/nemesis.h"
#include "tests/sim/node/node.h"
#include "tests/sim/sharding/log_checker.h"

namespace synod::sim {

inline constexpr int kMaxNodesPerShard = 3;

// One cluster, with its own peer network and consensus checks. Its node IDs start at 1.
struct Shard {
  // `options.shard` is the name of the shard.
  Shard(World& parent, int num_nodes, NodeOptions options, const NetworkOptions& network_options,
        Random random);

  bool is_root() const { return name == etcd::kRootShard; }
  bool is_lost() const { return nodes.front()->retired(); }
  // Returns the leader with the highest ballot, or null.
  Node* FindLeader() const;
  // Picks a node, and returns null if it is down or paused.
  Node* DrawResponsiveNode(Random& random) const;

  const std::string name;
  const ClusterUuid uuid;
  World world;
  Network network;
  Observer observer;
  CoverageTracker coverage_tracker;
  LeaseChecker lease_checker{world};
  std::vector<std::unique_ptr<Node>> nodes;
  const std::vector<std::unique_ptr<Balancer>> no_balancers;
  Operator member_operator{world, observer, nodes, {}};
  Nemesis nemesis{world, network, member_operator, nodes, no_balancers};
};

class ShardedWorld : public World {
 public:
  ShardedWorld(std::ostream* trace_out, Bug bug, bool faulty)
      : World(trace_out), has_faults(faulty), bug_(bug) {}

  bool IsInjected(Bug bug) const { return bug_ == bug; }
  Shard& root() const { return *shards.front(); }
  Shard& ShardNamed(absl::string_view name) const;  // The shard must exist.
  // Counts `fault` for the phase of each range whose move involves `shard`.
  void CountFault(MoveFault fault, const Shard& shard);

  const bool has_faults;
  bool is_healed = false;
  // The highest revision of the aligned writes that nodes have acknowledged, except for those that
  // had to skip a shard because of a fault.
  kv::Revision aligned_revision = 0;
  kv::Revision acknowledged_revision = 0;  // Likewise, but without that exception.
  ShardCoverage shard_coverage;
  KeyHistory history{*this};
  LogChecker checker{*this, history, shard_coverage};
  std::vector<std::unique_ptr<Shard>> shards;  // Includes those that are not in the map.

 private:
  const Bug bug_;
};

template <class Choices>
auto& DrawFrom(Random& random, Choices& choices) {
  return choices[random.Below(choices.size())];
}

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_SHARDING_SHARD_H_
