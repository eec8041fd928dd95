#include "tests/e2e/support/sharded_cluster.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "tests/support/await.h"
#include "tests/support/process/http_get.h"

namespace synod::e2e {
namespace {

using ShardsStub = shardpb::Shards::Stub;

grpc::Status RetryWhileUnavailable(absl::FunctionRef<grpc::Status()> call) {
  grpc::Status status;
  testing::Await(kTimeout, [&] {
    status = call();
    return status.error_code() != grpc::StatusCode::UNAVAILABLE;
  });
  return status;
}

// Waits until every node serves, and has published its client URLs.
void AwaitShardMembers(const Cluster& shard) {
  for (const int node : shard.members()) {
    Endpoint endpoint = shard.endpoint(node);
    endpoint.credentials.user.clear();  // The cluster has no users until it is added.
    Client client(endpoint);
    EXPECT_TRUE(testing::Await(kTimeout, [&] {
      etcdserverpb::MemberListResponse list;
      return client.MemberList(kTimeout, &list).ok() &&
             std::all_of(list.members().begin(), list.members().end(),
                         [](const auto& member) { return member.clienturls_size() > 0; });
    })) << "a shard did not start serving";
  }
}

bool HasMapSpread(const shardpb::ListShardsResponse& list) {
  const auto& shards = list.report().shards();
  return std::all_of(shards.begin(), shards.end(), [&](const auto& shard) {
    return !shard.error().empty() || shard.map_version() >= list.map().version();
  });
}

}  // namespace

ShardedCluster::ShardedCluster(ShardedClusterOptions options)
    : options_(std::move(options)), root_(options_.cluster), client_(root_.endpoint()) {
  for (int number = 1; number <= options_.shards; ++number)
    LaunchShard(absl::StrCat("s", number), {});
  for (const auto& [name, cluster] : shards_) {
    AwaitShardMembers(cluster);
    if (!options_.add_shards) continue;
    EXPECT_EQ(CodeAndMessage(AddShard(name)), "0 ") << "cannot add shard " << name;
  }
}

Cluster& ShardedCluster::shard(const std::string& name) {
  return name == etcd::kRootShard ? root_ : shards_.at(name);
}

std::vector<std::string> ShardedCluster::names() const {
  std::vector<std::string> result = {etcd::kRootShard};
  for (const auto& [name, cluster] : shards_) result.push_back(name);
  return result;
}

testing::ProcessResult ShardedCluster::Ctl(std::vector<std::string> arguments) const {
  return testing::RunToCompletion(root_.CtlCommand(Program("synodctl"), 0, std::move(arguments)),
                                  2 * kTimeout);
}

std::vector<std::string> ShardedCluster::ClientUrls(const std::string& name) {
  std::vector<std::string> urls;
  for (const int node : shard(name).members()) urls.push_back(shard(name).client_url(node));
  return urls;
}

Cluster& ShardedCluster::LaunchShard(const std::string& name,
                                     const std::vector<std::string>& extra_flags) {
  ClusterOptions options = options_.cluster;
  options.backup.clear();
  if (options_.shard_nodes > 0) options.nodes = options_.shard_nodes;
  for (const auto* flags : {&options_.shard_flags, &extra_flags})
    options.node_flags.insert(options.node_flags.end(), flags->begin(), flags->end());
  return shards_.try_emplace(name, std::move(options), root_, name).first->second;
}

Cluster& ShardedCluster::StartShard(const std::string& name,
                                    const std::vector<std::string>& extra_flags) {
  Cluster& cluster = LaunchShard(name, extra_flags);
  AwaitShardMembers(cluster);
  return cluster;
}

void ShardedCluster::DropShard(const std::string& name) {
  for (const int node : shard(name).members()) shard(name).KillNode(node);
  shards_.erase(name);
}

::testing::AssertionResult ShardedCluster::AdvanceCheckpoint(
    const std::string& name, absl::FunctionRef<grpc::Status()> change) {
  const auto checkpoint = [&] {
    const std::string metric = "\nsynod_shard_checkpoint ";
    int64_t highest = 0;
    for (const int node : shard(name).members()) {
      const std::string page = testing::HttpGet(shard(name).metrics_address(node), "/metrics").body;
      if (const size_t start = page.find(metric); start != std::string::npos)
        highest = std::max<int64_t>(highest, std::stoll(page.substr(start + metric.size(), 20)));
    }
    return highest;
  };
  // The root may already have recorded the next checkpoint.
  const int64_t target = checkpoint() + 2;
  return ::testing::AssertionResult(
      testing::Await(kTimeout, [&] { return change().ok() && checkpoint() >= target; }));
}

grpc::Status ShardedCluster::AddShard(const std::string& name) {
  shardpb::AddShardRequest request;
  request.set_name(name);
  for (const std::string& url : ClientUrls(name)) request.add_endpoints(url);
  grpc::Status status = RetryWhileUnavailable(
      [&] { return client_.Call(&ShardsStub::AddShard, request, {kTimeout}); });
  if (!status.ok()) return status;
  const Cluster& added = shard(name);
  Client client(added.endpoint());
  EXPECT_TRUE(testing::Await(
      kTimeout,
      [&] {
        etcdserverpb::MemberListResponse list;
        return HasMapSpread(ListShards()) && client.MemberList(kTimeout, &list).ok() &&
               std::any_of(list.members().begin(), list.members().end(), [&](const auto& member) {
                 return member.peerurls(0) == added.peer_url(added.members().front());
               });
      }))
      << "the balancer did not discover shard " << name;
  return status;
}

grpc::Status ShardedCluster::RemoveShard(const std::string& name, bool discard_data) {
  shardpb::RemoveShardRequest request;
  request.set_name(name);
  request.set_discard_data(discard_data);
  grpc::Status status;
  testing::Await(kTimeout, [&] {
    status = RetryWhileUnavailable(
        [&] { return client_.Call(&ShardsStub::RemoveShard, request, {kTimeout}); });
    return status.error_code() != grpc::StatusCode::ABORTED;
  });
  return status;
}

grpc::Status ShardedCluster::StartMove(const std::string& prefix, const std::string& destination,
                                       const MoveOptions& options) {
  shardpb::MoveRequest request;
  request.set_prefix(prefix);
  request.set_destination(destination);
  request.set_observe_ms(absl::ToInt64Milliseconds(options.observe));
  request.set_force(options.force);
  return RetryWhileUnavailable(
      [&] { return client_.Call(&ShardsStub::StartMove, request, {kTimeout}); });
}

grpc::Status ShardedCluster::AbortMove(const std::string& prefix) {
  shardpb::AbortMoveRequest request;
  request.set_prefix(prefix);
  return RetryWhileUnavailable(
      [&] { return client_.Call(&ShardsStub::AbortMove, request, {kTimeout}); });
}

shardpb::ListShardsResponse ShardedCluster::ListShards() {
  shardpb::ListShardsResponse list;
  const grpc::Status status = RetryWhileUnavailable([&] {
    return client_.Call(&ShardsStub::ListShards, shardpb::ListShardsRequest(), {kTimeout}, &list);
  });
  EXPECT_TRUE(status.ok()) << CodeAndMessage(status);
  return list;
}

shardpb::Move ShardedCluster::AwaitMove() {
  shardpb::ListShardsResponse list;
  testing::Await(kTimeout, [&] {
    list = ListShards();
    return list.map().move().state() != shardpb::Move::RUNNING && HasMapSpread(list);
  });
  return list.map().move();
}

::testing::AssertionResult ShardedCluster::Move(const std::string& prefix,
                                                const std::string& destination,
                                                const MoveOptions& options) {
  if (const grpc::Status status = StartMove(prefix, destination, options); !status.ok())
    return ::testing::AssertionFailure() << CodeAndMessage(status);
  const shardpb::Move move = AwaitMove();
  return ::testing::AssertionResult(move.state() == shardpb::Move::COMPLETED)
         << move.ShortDebugString();
}

::testing::AssertionResult ShardedCluster::CompactAndAwaitPurge() {
  shardpb::ListShardsResponse list;
  grpc::Status compaction;
  const bool is_purged = testing::Await(kTimeout, [&] {
    list = ListShards();
    bool is_stable = true;
    for (const shardpb::Range& range : list.map().ranges()) {
      is_stable = is_stable && range.phase() == shardpb::Range::STABLE;
      if (range.phase() == shardpb::Range::MOVED)
        compaction = client_.Compact(range.final_revision() + 1, kTimeout);
    }
    return is_stable && HasMapSpread(list);
  });
  return ::testing::AssertionResult(is_purged)
         << list.ShortDebugString() << "; last compaction: " << CodeAndMessage(compaction);
}

}  // namespace synod::e2e
