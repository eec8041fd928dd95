// The administrator of a sharded run. It adds and removes shards, starts and aborts moves, compacts
// the history, and aligns the revisions. It calls random members of the root and does not wait for
// their responses, so its requests race with each other and with the coordinator.
//
// Not thread-safe. Owned by a single run.
#ifndef SYNOD_TESTS_SIM_SHARDING_SHARD_OPERATOR_H_
#define SYNOD_TESTS_SIM_SHARDING_SHARD_OPERATOR_H_

#include <string>

#include "tests/sim/sharding/shard.h"

namespace synod::sim {

class ShardOperator {
 public:
  ShardOperator(ShardedWorld& world, Random random) : world_(world), random_(random) {}

  // `duration` is the length of the fault phase.
  void Start(absl::Duration duration);
  // From now on, the operator only discards a lost shard and compacts the history of moved ranges.
  void Stop() { is_active_ = false; }

 private:
  void Step();
  void Act(Node& node);
  void OnMapChanged();
  void LoseShard();
  void Add(Node& node, const Shard& shard);
  void Remove(Node& node, const Shard& shard);
  void Drain(Node& node, const Shard& shard);
  void Move(Node& node, const std::string& prefix, const std::string& destination);
  void Abort(Node& node);
  void CompactMovedRanges(Node& node);
  void Compact(Node& node, kv::Revision revision);
  void Align(Node& node);
  MonotonicTime Deadline() const { return world_.loop.now() + absl::Seconds(2); }
  cluster::ShardCallback<shardpb::ShardMap> RecordResult(const char* action);

  ShardedWorld& world_;
  Random random_;
  const double compaction_probability_ = random_.Chance(0.5) ? 0.1 : 0.4;
  const double abort_probability_ = 0.1 * static_cast<double>(random_.Below(3));
  bool is_active_ = true;
  const Shard* draining_ = nullptr;  // The shard that is about to be removed.
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_SHARDING_SHARD_OPERATOR_H_
