// The balancer of a sharded run. The production shard router routes each call and follows its
// redirects, and the production call state machine decides when a write may leave its shard or
// session. Each shard has a production router and session pool. Unlike clients/balancer.h, this
// class reads the views directly from the nodes.
//
// Not thread-safe. Owned by a single run.
#ifndef SYNOD_TESTS_SIM_SHARDING_SHARD_BALANCER_H_
#define SYNOD_TESTS_SIM_SHARDING_SHARD_BALANCER_H_

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "balancer/control/core/view_updater.h"
#include "balancer/failover/call_state_machine.h"
#include "tests/sim/sharding/shard_api.h"

namespace synod::sim {

class ShardBalancer {
 public:
  // Each attempt loses its connection with `loss_probability`, but still reaches its node later.
  ShardBalancer(ShardedWorld& world, double loss_probability, Random random);
  ~ShardBalancer();

  void Start();
  // `done` runs exactly once. The outcome is ambiguous if `timeout` expires.
  void StartCall(std::shared_ptr<KeyOperation> operation, absl::Duration timeout,
                 ReplyCallback done);

  // Returns null while the balancer knows of no shard besides the root.
  std::shared_ptr<const shardpb::ShardMap> map() const {
    return etcd::HasShards(*map_) ? map_ : nullptr;
  }

  void WithholdMaps(absl::Duration duration) {
    maps_withheld_until_ = world_.loop.now() + duration;
  }
  // Makes most attempts in `shard` lose their connection.
  void BreakConnections(const Shard& shard, absl::Duration duration);
  void Heal();

 private:
  class Call;
  struct Pool;

  Pool& PoolOf(absl::string_view shard) const { return *pools_.at(std::string(shard)); }
  void Tick();
  void LearnMap();
  void UpdateView(Pool& pool);
  std::shared_ptr<Call> NewCall(Pool& pool, std::shared_ptr<KeyOperation> operation,
                                absl::Duration timeout, ReplyCallback done);
  void AcquireSessionSlot(const std::shared_ptr<Call>& call);

  ShardedWorld& world_;
  double loss_probability_;
  Random random_;
  std::shared_ptr<const shardpb::ShardMap> map_ = std::make_shared<shardpb::ShardMap>();
  MonotonicTime maps_withheld_until_;
  balancer::CallCounters<std::atomic<uint64_t>> counters_;
  std::map<std::string, std::unique_ptr<Pool>> pools_;
  uint64_t last_call_id_ = 0;
  std::map<uint64_t, std::shared_ptr<Call>> calls_;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_SHARDING_SHARD_BALANCER_H_
