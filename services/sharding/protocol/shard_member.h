// A member's part in a sharded cluster. Owns the other classes of this directory, checks the
// credentials of calls, and passes all work to one task queue. Does nothing while the cluster has
// never been sharded.
//
// Each class uses only classes that are listed below it:
//
//   ShardAdmin     records the operator's requests in the map, on any member of the root
//   Coordinator    carries out moves and purges, on the root's leader
//   ShardVerifier  stops a cluster that is a copy, or that its root has left behind
//   ShardLeases    checks leases in the root, and deletes the keys of ended leases in all shards
//   ShardSyncer    sends the root's state to the shards, and collects their statuses
//   ShardServer    serves the calls that the classes above send to this shard
//   ShardCaller    finds a member of another shard that responds
//   LocalShard     reads and writes this member's own cluster
//
// Thread safety: all methods except Start() and Stop() are thread-safe.
#ifndef SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_MEMBER_H_
#define SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_MEMBER_H_

#include <atomic>
#include <map>
#include <memory>
#include <optional>

#include "services/replication/interface/sharding_layer.h"
#include "services/sharding/protocol/coordinator.h"
#include "services/sharding/protocol/shard_admin.h"
#include "services/sharding/protocol/shard_leases.h"
#include "services/sharding/protocol/shard_server.h"
#include "services/sharding/protocol/shard_verifier.h"

namespace synod::sharding {

class ShardMember final : public cluster::ShardingLayer {
 public:
  // `client` must outlive this object. `on_map_change` runs after this member has applied a newer
  // map, so that balancers can be notified. It must not block.
  ShardMember(const ShardOptions& options, NodeId self, const LocalShard::Deps& deps,
              cluster::ShardClient* client, std::function<void()> on_map_change);

  // ShardingLayer implementation.
  void Start() override;
  void RejectCalls() override;
  void Stop() override;
  void OnLeadership(bool is_leader) override;
  void OnResults(absl::Span<const kv::Result> results) override;
  void OnStateReplaced() override { Wake(); }

  // Sharding implementation.
  bool Authenticate(const cluster::ShardCredentials& credentials) const override;
  void Serve(const cluster::ShardCredentials& credentials, shardpb::Request request,
             MonotonicTime deadline, ShardCallback<shardpb::Response> done) override;
  void SetHandler(shardpb::Request::KindCase kind, Callers callers, Handler handler) override;
  void Call(std::string shard, shardpb::Request request, MonotonicTime deadline,
            ShardCallback<shardpb::Response> done) override;
  bool is_verified() const override;
  void AwaitVerification(MonotonicTime deadline, StatusCallback done) override;
  void CheckLeases(std::vector<int64_t> leases, std::string user, MonotonicTime deadline,
                   ShardCallback<std::vector<kv::LeaseGrantId>> done) override;
  void RaiseRevision(kv::Revision revision, MonotonicTime deadline, StatusCallback done) override;
  void AlignReachable(MonotonicTime deadline, ShardCallback<cluster::Alignment> done) override;
  void AlignWrite(kv::Revision revision, MonotonicTime deadline,
                  ShardCallback<cluster::Alignment> done) override;
  void Align(std::vector<std::string> shards, MonotonicTime deadline,
             ShardCallback<kv::Revision> done) override;
  void Sync(MonotonicTime deadline, StatusCallback done) override;
  void PrepareCompaction(kv::Revision revision, MonotonicTime deadline,
                         StatusCallback done) override;
  void EndLease(kv::LeaseGrantId grant, std::string user, MonotonicTime deadline,
                ShardCallback<kv::Revision> done) override;
  void AddShard(shardpb::AddShardRequest request, MonotonicTime deadline,
                ShardCallback<shardpb::ShardMap> done) override;
  void RemoveShard(shardpb::RemoveShardRequest request, MonotonicTime deadline,
                   ShardCallback<shardpb::ShardMap> done) override;
  void StartMove(shardpb::MoveRequest request, MonotonicTime deadline,
                 ShardCallback<shardpb::ShardMap> done) override;
  void CheckMove(shardpb::CheckMoveRequest request, MonotonicTime deadline,
                 ShardCallback<shardpb::CheckMoveResponse> done) override;
  void AbortMove(shardpb::AbortMoveRequest request, MonotonicTime deadline,
                 ShardCallback<shardpb::ShardMap> done) override;
  void ListShards(shardpb::ListShardsRequest request, MonotonicTime deadline,
                  ShardCallback<shardpb::ListShardsResponse> done) override;
  std::optional<shardpb::Report> report() const override;

 private:
  struct Registration {
    Callers callers;
    Handler handler;
  };

  // Calls `operation` on the task queue with a callback that completes `done`. RejectCalls()
  // completes `done` otherwise.
  template <class Done, class Operation>
  void Run(Done done, Operation operation);
  // Likewise, but only in the root and after a linearizable read.
  template <class Done, class Operation>
  void RunInRoot(MonotonicTime deadline, Done done, Operation operation);

  // Returns who may send `request`. A kind of request is restricted to the root by default.
  Callers CallersOf(const shardpb::Request& request);
  // Serves a request that is authorized or that comes from this member itself.
  void Dispatch(const shardpb::Request& request, MonotonicTime deadline,
                ShardCallback<shardpb::Response> done);
  // Schedules Advance(). Concurrent calls are merged. Thread-safe.
  void Wake();
  // Reacts to the current map and leadership by starting, advancing or dropping the coordinator.
  void Advance();
  // Completes the verification of this member's start, unless that is done.
  void Verify(MonotonicTime deadline, StatusCallback done);
  // Starts the verification that is due, if there is one.
  void MaybeVerify(const ShardView& view);
  void ServeAlign(const shardpb::AlignRequest& request, MonotonicTime deadline,
                  ShardCallback<shardpb::Response> done);

  LocalShard local_;
  const std::function<void()> on_map_change_;
  std::atomic<bool> is_leader_{false};
  std::atomic<bool> is_coordinating_{false};
  // Leases change without a revision, so only a checkpoint reveals a rollback of such changes.
  std::atomic<bool> have_leases_changed_{false};
  std::atomic<bool> is_awake_{false};  // Advance() is scheduled.
  std::atomic<bool> has_verified_start_{false};

  mutable absl::Mutex mutex_;
  bool is_rejecting_ ABSL_GUARDED_BY(mutex_) = false;
  uint64_t last_call_id_ ABSL_GUARDED_BY(mutex_) = 0;
  // The callbacks that fail the calls in progress, keyed by call ID.
  std::map<uint64_t, StatusCallback> pending_calls_ ABSL_GUARDED_BY(mutex_);
  std::optional<shardpb::Report> report_ ABSL_GUARDED_BY(mutex_);

  // Held while a handler runs, so that SetHandler() waits for the handler that it replaces.
  absl::Mutex handlers_mutex_;
  std::map<shardpb::Request::KindCase, Registration> handlers_ ABSL_GUARDED_BY(handlers_mutex_);

  // The remaining fields belong to the task queue.
  ShardCaller caller_;
  ShardServer server_{&local_, &caller_};
  ShardSyncer syncer_{&local_, &caller_};
  ShardLeases leases_{&local_, &caller_, &syncer_};
  ShardVerifier verifier_{&local_, &caller_, &syncer_};
  CallBatcher<std::monostate, bool> start_verifications_;
  // Infinite while a verification that Advance() has started is running.
  MonotonicTime next_verification_time_ = MonotonicTime::InfinitePast();
  ShardAdmin admin_{&local_, &caller_, &syncer_};
  // Null unless this member leads a root that has shards. Calls in flight share the ownership.
  std::shared_ptr<Coordinator> coordinator_;
  shardpb::ShardMap logged_map_;
  bool has_logged_stop_ = false;
  TaskQueue::TaskId timer_;
};

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_MEMBER_H_
