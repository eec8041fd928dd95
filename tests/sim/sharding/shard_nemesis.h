// Executes the fault schedule of a sharded run. The schedule numbers the nodes of all shards
// consecutively, with kMaxNodesPerShard numbers per shard.
//
// Most phases of a move are too short for a random fault to hit. Depending on its seed, a fault
// therefore waits until a range enters a certain phase, and then injects a fault into the leader of
// the root, the source or the destination.
//
// Not thread-safe. Owned by a single run.
#ifndef SYNOD_TESTS_SIM_SHARDING_SHARD_NEMESIS_H_
#define SYNOD_TESTS_SIM_SHARDING_SHARD_NEMESIS_H_

#include <deque>
#include <map>
#include <memory>
#include <vector>

#include "tests/sim/sharding/shard_balancer.h"
#include "tests/sim/sharding/shard_network.h"

namespace synod::sim {

Schedule DrawShardSchedule(int num_shards, absl::Duration length, Random random);

class ShardNemesis {
 public:
  ShardNemesis(ShardedWorld& world, ShardNetwork& network,
               const std::vector<std::unique_ptr<ShardBalancer>>& balancers)
      : world_(world), network_(network), balancers_(balancers) {}

  // The times in `schedule` are relative to this call.
  void Start(const Schedule& schedule);
  // Ends all faults. An alarm that is still on its way requires another ClearAlarm().
  void Heal();
  void ClearAlarm(const Shard& shard) { ChangeAlarm(shard, kv::AlarmAction::kDeactivate); }

  uint64_t num_injected() const { return injected_.size(); }

 private:
  void OnDue(const PlannedFault& fault);
  void OnMapChanged();
  void Inject(const PlannedFault& planned, Shard& shard, Node& node);
  void Count(const PlannedFault& fault, const Shard& shard, const Node& node);
  void ChangeAlarm(const Shard& shard, kv::AlarmAction action);

  ShardedWorld& world_;
  ShardNetwork& network_;
  const std::vector<std::unique_ptr<ShardBalancer>>& balancers_;
  bool is_active_ = true;
  std::multimap<int, PlannedFault> waiting_;  // By the phase that the fault waits for.
  std::deque<PlannedFault> injected_;         // The nemesis of each shard refers to these.
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_SHARDING_SHARD_NEMESIS_H_
