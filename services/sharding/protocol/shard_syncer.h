// Sends the root's map, users, roles and revisions to the shards, and remembers their responses.
// Any member of the root may do so, because a shard ignores what is older than its own state.
// Every sync also compares the two sides, and stops the one that has been rolled back.
//
// Not thread-safe. Runs on LocalShard::tasks.
#ifndef SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_SYNCER_H_
#define SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_SYNCER_H_

#include <map>
#include <string>
#include <variant>
#include <vector>

#include "services/sharding/protocol/call_batcher.h"

namespace synod::sharding {

class ShardSyncer {
 public:
  // The arguments must outlive the syncer.
  ShardSyncer(LocalShard* local, ShardCaller* caller);

  // Returns the shard's status once it has this member's state and has reached `revision`. Fails
  // with DataLoss if the shard or the root has stopped.
  void Sync(const std::string& name, kv::Revision revision, MonotonicTime deadline,
            ShardCallback<shardpb::Status> done);
  // Syncs `names`, or all shards if it is empty, and returns the highest of `revision` and their
  // revisions. Skips shards that have been removed.
  void SyncAll(std::vector<std::string> names, kv::Revision revision, MonotonicTime deadline,
               ShardCallback<kv::Revision> done);

  // See Sharding. Precondition: a linearizable read has just completed.
  void Align(const std::vector<std::string>& names, MonotonicTime deadline,
             ShardCallback<kv::Revision> done);
  void PrepareCompaction(kv::Revision revision, MonotonicTime deadline, StatusCallback done);

  // See Sharding. In another shard, asks the root.
  void AlignReachable(MonotonicTime deadline, ShardCallback<cluster::Alignment> done);
  // Syncs all shards, but waits only briefly for each. Returns those that have not responded.
  void SyncReachable(std::function<void(const std::vector<std::string>&)> done);

  // Returns true if the latest status of `shard` confirms its checkpoint, which may then advance.
  bool HasConfirmedCheckpoint(const shardpb::Shard& shard);
  // Commits the latest statuses of those of `names` that have confirmed their checkpoints.
  void RecordCheckpoints(const std::vector<std::string>& names, MonotonicTime deadline,
                         ShardCallback<bool> done);

  // Returns the newest status that `shard` has sent to this member, or an empty status.
  const shardpb::Status& StatusOf(const shardpb::Shard& shard) {
    return contacts_[shard.uuid()].status;
  }
  // Records a status from any response of `shard`, unless a newer status is already known.
  void OnStatus(const shardpb::Shard& shard, const shardpb::Status& status);

  // Summarizes the recorded statuses and errors of the shards in `map`. Makes no calls.
  shardpb::Report MakeReport(const shardpb::ShardMap& map);

 private:
  struct Contact {
    shardpb::Status status;
    std::string error;  // Empty unless the syncs since `error_start` have failed.
    MonotonicTime error_start;
  };

  // Makes one call on behalf of a batch of Sync() requests.
  void Send(const std::string& name, const std::vector<kv::Revision>& revisions,
            ShardCallback<shardpb::Status> done);
  // Stops the root if `status` proves that it has been rolled back. Otherwise, runs `proceed`.
  void CheckRoot(const shardpb::Shard& shard, const shardpb::Status& status, bool is_linearizable,
                 ShardCallback<shardpb::Status> done, std::function<void()> proceed);
  // Syncs `names`, and passes their results to `done`. Waits for the root until `deadline`, and for
  // another shard at most a third of that time.
  void SyncBriefly(const std::vector<std::string>& names, kv::Revision revision,
                   MonotonicTime deadline,
                   std::function<void(std::vector<absl::StatusOr<shardpb::Status>>)> done);
  // These two methods serve AlignReachable(), usually for a batch of requests.
  void AlignInRoot(MonotonicTime deadline, ShardCallback<cluster::Alignment> done);
  void AlignThroughRoot(ShardCallback<cluster::Alignment> done);
  // Waits until the running copy has reached `revision`, because compacting the cursor's revision
  // would restart the copy. Always succeeds by `deadline`, since a move must not prevent
  // compactions.
  void AwaitCopy(kv::Revision revision, MonotonicTime deadline, StatusCallback done);

  LocalShard& local_;
  ShardCaller& caller_;
  std::map<std::string, Contact> contacts_;  // Keyed by UUID, because a name can be reused.
  std::map<std::string, CallBatcher<kv::Revision, shardpb::Status>> batchers_;  // Keyed by name.
  CallBatcher<std::monostate, cluster::Alignment> alignments_;
  bool is_probing_root_ = false;
};

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_SYNCER_H_
