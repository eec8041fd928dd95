// Serves the operator's requests (protos/synod/sharding/v1/admin.proto) on any member of the root.
// They only change the map. The coordinator does the rest.
//
// Not thread-safe. Runs on LocalShard::tasks.
#ifndef SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_ADMIN_H_
#define SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_ADMIN_H_

#include <functional>
#include <map>

#include "services/sharding/protocol/shard_syncer.h"

namespace synod::sharding {

class ShardAdmin {
 public:
  using MapCallback = ShardCallback<shardpb::ShardMap>;

  // The arguments must outlive this object.
  ShardAdmin(LocalShard* local, ShardCaller* caller, ShardSyncer* syncer)
      : local_(*local), caller_(*caller), syncer_(*syncer) {}

  // admin.proto describes these requests and their errors. Precondition of all methods: a
  // linearizable read has just completed.
  void AddShard(const shardpb::AddShardRequest& request, MonotonicTime deadline, MapCallback done);
  void RemoveShard(const shardpb::RemoveShardRequest& request, MonotonicTime deadline,
                   MapCallback done);
  void StartMove(const shardpb::MoveRequest& request, MonotonicTime deadline, MapCallback done);
  void CheckMove(const shardpb::CheckMoveRequest& request, MonotonicTime deadline,
                 ShardCallback<shardpb::CheckMoveResponse> done);
  void AbortMove(const shardpb::AbortMoveRequest& request, MonotonicTime deadline,
                 MapCallback done);
  void ListShards(const shardpb::ListShardsRequest& request, MonotonicTime deadline,
                  ShardCallback<shardpb::ListShardsResponse> done);

 private:
  using Edit = std::function<absl::Status(shardpb::ShardMap&)>;
  // The state of ConfirmStopped(). While the probe runs, `result` is Aborted and never expires.
  struct StopCheck {
    absl::Status result;
    MonotonicTime expiry;
  };

  // Returns version 0 with only the root if the cluster has no map.
  shardpb::ShardMap CurrentMap() const;
  kv::Revision compact_revision() const { return local_.View().store->compact_revision(); }
  // Limits the wait for a shard that may be down, so that time remains for the next step.
  MonotonicTime ProbeDeadline(MonotonicTime deadline) const;
  // Commits the result of `edit`, and starts over if another change came first.
  void UpdateMap(Edit edit, MonotonicTime deadline, MapCallback done);

  // The steps of AddShard(), in order. The shard enters the map only in the last step, and every
  // step can be repeated, so the operator can retry after any failure.
  void Identify(shardpb::Shard shard, MonotonicTime deadline, MapCallback done);
  void Join(shardpb::Shard shard, MonotonicTime deadline, MapCallback done);
  void VerifyUrls(const shardpb::Shard& shard, MonotonicTime deadline, MapCallback done);
  void Register(const shardpb::Shard& shard, MonotonicTime deadline, MapCallback done);

  // Returns OK if no probe of `shard` has succeeded for `stop_check_time`. That is longer than a
  // request lasts, so the probe runs in the background, and Aborted asks the caller to retry.
  absl::Status ConfirmStopped(const shardpb::Shard& shard);
  // Compacts beyond every revision that a lost shard has served. This cancels the watches on its
  // ranges, so that clients reload their caches.
  void InvalidateRanges(const std::string& name, MonotonicTime deadline, ShardCallback<bool> done);

  LocalShard& local_;
  ShardCaller& caller_;
  ShardSyncer& syncer_;
  std::map<std::string, StopCheck> stop_checks_;  // Keyed by UUID.
};

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_ADMIN_H_
