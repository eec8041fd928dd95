// The clients of a sharded run. Reads and writes start at random times and pass through a balancer.
// Leases are granted, renewed and revoked directly at the root. They share a few IDs, so an ID is
// often reused while other shards still have keys of its previous lease.
//
// Not thread-safe. Owned by a single run.
#ifndef SYNOD_TESTS_SIM_SHARDING_WORKLOAD_H_
#define SYNOD_TESTS_SIM_SHARDING_WORKLOAD_H_

#include <map>
#include <memory>
#include <vector>

#include "tests/sim/sharding/shard_balancer.h"

namespace synod::sim {

class Workload {
 public:
  Workload(ShardedWorld& world, const std::vector<std::unique_ptr<ShardBalancer>>& balancers,
           Random random);

  void Start();
  void Stop() { is_active_ = false; }
  // Starts a write and a read in every range through every balancer. All of them must succeed.
  void StartProbes();

  bool is_idle() const { return num_pending_ == 0; }
  uint64_t num_started() const { return num_started_; }
  uint64_t num_succeeded() const { return num_succeeded_; }

 private:
  void Step();
  void DrawRead(KeyOperation& operation);
  void DrawWrite(KeyOperation& operation);
  kv::PutRequest DrawPut(const std::string& key);
  kv::TxnRequest DrawTxn(KeyMask& keys);
  void Begin(KeyOperation operation, ShardBalancer& balancer);
  void Send(const std::shared_ptr<KeyOperation>& operation, ShardBalancer& balancer);
  void OnReply(const std::shared_ptr<KeyOperation>& operation, const Reply& reply,
               bool must_succeed);

  void StepLeases();
  void Grant(Node& node, int64_t id);
  void Revoke(Node& node, int64_t id);

  ShardedWorld& world_;
  const std::vector<std::unique_ptr<ShardBalancer>>& balancers_;
  Random random_;
  const absl::Duration mean_interval_;
  const double lease_fraction_;
  const double request_id_fraction_;
  const double delete_fraction_;
  const bool has_clocks_;  // If false, the writes behave as if each had its own balancer.
  const bool aligns_writes_;
  std::map<const ShardBalancer*, kv::Revision> newest_revisions_;
  bool is_active_ = true;
  int num_pending_ = 0;
  uint64_t num_started_ = 0;
  uint64_t num_succeeded_ = 0;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_SHARDING_WORKLOAD_H_
