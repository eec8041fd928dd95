// A test cluster that consists of a root, the shards "s1", "s2" and so on, and one balancer.
//
// Not thread-safe, except for the address accessors and the methods that only make calls.
#ifndef SYNOD_TESTS_E2E_SUPPORT_SHARDED_CLUSTER_H_
#define SYNOD_TESTS_E2E_SUPPORT_SHARDED_CLUSTER_H_

#include <map>
#include <string>
#include <vector>

#include "common/etcd/shard_map.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/cluster.h"

namespace synod::e2e {

struct ShardedClusterOptions {
  int shards = 1;  // Does not include the root.
  // The settings of the root and the balancer. The other shards use them too, except for `backup`.
  ClusterOptions cluster = {.nodes = 1};
  int shard_nodes = 0;                        // Per shard. If 0, as many as in the root.
  std::vector<std::string> shard_flags = {};  // Additional flags for the nodes outside the root.
  bool add_shards = true;  // If false, the shards run as empty clusters until AddShard().
};

struct MoveOptions {
  absl::Duration observe = absl::ZeroDuration();
  // Permits a prefix that ends with '/', and clients that the move would break.
  bool force = true;
};

class ShardedCluster {
 public:
  // Starts all processes and waits until they serve. Fails the test otherwise.
  explicit ShardedCluster(ShardedClusterOptions options = {});

  // The root also controls the balancer.
  Cluster& root() { return root_; }
  // `name` may be "root". For another shard, endpoint(0) is the balancer with the synod-shard
  // header, and the methods that control the balancer, back up or read keys do not apply.
  Cluster& shard(const std::string& name);
  std::vector<std::string> names() const;  // Starts with "root".
  // Returns the balancer's endpoint, with the root user's credentials.
  Endpoint endpoint() const { return root_.endpoint(); }
  Client& client() { return client_; }  // Connected to endpoint().
  // Runs synodctl against endpoint().
  testing::ProcessResult Ctl(std::vector<std::string> arguments) const;
  std::vector<std::string> ClientUrls(const std::string& name);

  // Starts another empty cluster and waits until it serves.
  Cluster& StartShard(const std::string& name, const std::vector<std::string>& extra_flags = {});

  // Kills the members of a shard that has left the cluster, and deletes their data.
  void DropShard(const std::string& name);
  // Writes `key`, which the shard must own, until the shard and the root can each tell that a copy
  // of the other from before this call is outdated.
  ::testing::AssertionResult AdvanceCheckpoint(const std::string& name, const std::string& key) {
    return AdvanceCheckpoint(name, [&] { return client_.Put(key, "checkpoint", kTimeout); });
  }
  // Likewise, but repeats another kind of change.
  ::testing::AssertionResult AdvanceCheckpoint(const std::string& name,
                                               absl::FunctionRef<grpc::Status()> change);

  // Each of these methods calls the Shards service, and repeats the call while it is UNAVAILABLE.
  // AddShard() also waits until the balancer can reach the shard.
  grpc::Status AddShard(const std::string& name);
  grpc::Status RemoveShard(const std::string& name, bool discard_data = false);
  grpc::Status StartMove(const std::string& prefix, const std::string& destination,
                         const MoveOptions& options = {});
  grpc::Status AbortMove(const std::string& prefix);
  shardpb::ListShardsResponse ListShards();  // Fails the test if the call fails.
  shardpb::ShardMap Map() { return ListShards().map(); }

  // Waits until the latest move is no longer running or kTimeout has passed, and returns the move.
  shardpb::Move AwaitMove();
  // Moves a range and waits until all reachable shards have the new map. A range can move again
  // only after CompactAndAwaitPurge().
  ::testing::AssertionResult Move(const std::string& prefix, const std::string& destination,
                                  const MoveOptions& options = {});
  // Compacts just past the final revisions of all moved ranges, and waits until all ranges are
  // stable.
  ::testing::AssertionResult CompactAndAwaitPurge();

 private:
  Cluster& LaunchShard(const std::string& name, const std::vector<std::string>& extra_flags);

  const ShardedClusterOptions options_;
  Cluster root_;
  std::map<std::string, Cluster> shards_;
  Client client_;
};

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_SUPPORT_SHARDED_CLUSTER_H_
