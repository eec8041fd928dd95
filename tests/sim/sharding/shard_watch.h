// A client's Watch stream in a sharded run. It has several watchers, which come and go. Its bytes
// pass through the production balancer::WatchMultiplexer to the hubs of the nodes. Like a stream
// that predates the first shard, it may use a balancer::ResumableStream until it is redirected.
//
// Backend streams move to other nodes at random times, which loses the responses in transit.
//
// Not thread-safe. Owned by a single run.
#ifndef SYNOD_TESTS_SIM_SHARDING_SHARD_WATCH_H_
#define SYNOD_TESTS_SIM_SHARDING_SHARD_WATCH_H_

#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "balancer/cluster/streams/watch_multiplexer.h"
#include "tests/sim/sharding/shard_balancer.h"

namespace synod::sim {

class ShardWatch {
 public:
  ShardWatch(ShardedWorld& world, const ShardBalancer& balancer, Random random)
      : world_(world), balancer_(balancer), random_(random) {}

  void Start();
  // From now on, the client only reads responses and requests progress.
  void Stop() { is_active_ = false; }
  // Returns true if every watcher has reached the highest revision acknowledged for its keys.
  bool HasCaughtUp() const;

 private:
  class NodeStream;
  using StartRevisions = std::map<int64_t, kv::Revision>;  // Keyed by the ID of the watcher.
  struct Watcher {
    KeyMask keys;
    kv::Revision next_revision = 0;
    bool is_canceling = false;
  };

  void Step();
  void Open();

  // The balancer.
  void StepBackend(const std::string& shard);
  void Connect(const std::string& shard);
  void Disconnect(const std::string& shard);
  void ForwardResponses(const std::string& shard, const std::string& bytes);
  void ForwardRequest(const etcdserverpb::WatchRequest& request);
  void HandleOutputs();

  // The client.
  void SendRandomRequest();
  void OnResponseBytes(const std::string& bytes);
  void OnResponse(const etcdserverpb::WatchResponse& response);
  void OnCreated(const etcdserverpb::WatchResponse& response);
  void CheckCancellation(const Watcher& watcher, const etcdserverpb::WatchResponse& response);
  void Advance(Watcher& watcher, kv::Revision revision,
               const std::vector<KeyHistory::Event>& events);

  ShardedWorld& world_;
  const ShardBalancer& balancer_;
  Random random_;
  bool is_active_ = true;

  // Exactly one of these two is set.
  std::optional<balancer::ResumableStream> plain_stream_;
  std::optional<balancer::WatchMultiplexer> multiplexer_;
  std::optional<MonotonicTime> retry_time_;
  // The open backend streams, by shard. Null while no node is connected.
  std::map<std::string, std::shared_ptr<NodeStream>> backends_;
  // Where the balancer has last resumed each watcher. A redirect advances a watcher without a
  // response to the client.
  StartRevisions restarts_;

  std::deque<Watcher> unconfirmed_watchers_;
  std::map<int64_t, Watcher> watchers_;
  std::vector<KeyHistory::Event> fragments_;  // The events of an unfinished response.
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_SHARDING_SHARD_WATCH_H_
