// The network between shards. Requests and responses are lost and delayed. A request may also be
// served a second time, even many seconds after its caller has given up or died.
//
// Not thread-safe. Owned by a single run.
#ifndef SYNOD_TESTS_SIM_SHARDING_SHARD_NETWORK_H_
#define SYNOD_TESTS_SIM_SHARDING_SHARD_NETWORK_H_

#include <map>
#include <memory>
#include <string>

#include "tests/sim/sharding/shard.h"

namespace synod::sim {

struct ShardNetworkOptions {
  absl::Duration latency = absl::Milliseconds(1);  // Mean one-way delay.
  double loss_probability = 0;
  double delay_probability = 0;
  double duplication_probability = 0;
};

class ShardNetwork {
 public:
  ShardNetwork(ShardedWorld& world, const ShardNetworkOptions& options, Random random)
      : world_(world), options_(options), random_(random) {}

  // Returns the client for one process. Destroying it drops the callbacks of its pending calls.
  std::shared_ptr<cluster::ShardClient> NewClient(const std::string& shard, NodeId node);

  // Drop the messages that `shard` receives or sends, respectively.
  void CutIncoming(const Shard& shard, absl::Duration duration);
  void CutOutgoing(const Shard& shard, absl::Duration duration);
  // Ends all faults. Delayed messages still arrive.
  void Heal();

 private:
  class Client;
  struct Attempt;

  void Start(const std::shared_ptr<Attempt>& attempt);
  void Transmit(const std::shared_ptr<Attempt>& attempt, bool is_request,
                EventLoop::Action on_arrival);
  void Serve(const std::shared_ptr<Attempt>& attempt,
             const cluster::ShardCallback<shardpb::Response>& respond);

  ShardedWorld& world_;
  ShardNetworkOptions options_;
  Random random_;
  std::map<std::string, MonotonicTime> incoming_cut_until_;
  std::map<std::string, MonotonicTime> outgoing_cut_until_;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_SHARDING_SHARD_NETWORK_H_
