// Applies the commands of protos/synod/sharding/v1/state.proto. See
// docs/internals/sharding-protocol.md.
//
// Not thread-safe. See mvcc/versions.h for status codes.
#ifndef SYNOD_SERVICES_STORE_KV_SHARD_SHARD_COMMANDS_H_
#define SYNOD_SERVICES_STORE_KV_SHARD_SHARD_COMMANDS_H_

#include <memory>

#include "absl/status/statusor.h"
#include "services/store/kv/auth/auth_store.h"
#include "services/store/kv/dedup/table.h"
#include "services/store/kv/mvcc/write_set.h"
#include "services/store/kv/shard/shard_record.h"

namespace synod::kv {

class ShardCommands {
 public:
  // The state that the commands modify. Must outlive this object.
  struct Deps {
    WriteSet& writes;
    State& state;
    std::shared_ptr<const ShardRecord>& shard;  // null until the cluster is sharded
    std::shared_ptr<const AuthStore>& auth;
    DedupTable& dedup_table;
  };

  explicit ShardCommands(const Deps& deps) : deps_(deps) {}

  // Returns ShardResponse::is_accepted. A command that is malformed or not accepted has no effect.
  // `rules` limits the keys that EndLease deletes.
  absl::StatusOr<bool> Apply(const shardpb::Command& command, const ClusterVersionRules& rules);

  // Records that the users or roles have changed. Precondition: this cluster is a root.
  void IncrementAuthVersion();
  // Skips to `revision` if the store is below it.
  void RaiseRevision(Revision revision);

 private:
  absl::StatusOr<bool> Join(const shardpb::Join& join);
  bool ChangeMap(const shardpb::ChangeMap& change);
  absl::StatusOr<bool> Sync(const shardpb::Sync& sync);
  absl::StatusOr<bool> Import(const shardpb::Import& page);
  absl::StatusOr<bool> Purge(const shardpb::Purge& purge);
  absl::StatusOr<bool> EndLease(const shardpb::Grant& grant, const ClusterVersionRules& rules);
  bool FenceGrants(const shardpb::FenceGrants& fence);
  bool RecordCheckpoints(const shardpb::RecordCheckpoints& record);
  bool StopServing(const shardpb::StopServing& command);

  // Saves the state that follows from `previous` and `map`. Versions in between may be skipped.
  void InstallMap(const shardpb::ShardState& previous, const shardpb::ShardMap& map);
  absl::Status InstallAuth(AuthStore auth, const shardpb::Sync& sync);
  // Compares the shard with what the root has sent. Returns false if the shard has stopped, or if
  // the sender is behind the shard.
  bool AcceptCheckpoint(const shardpb::Sync& sync);
  void RecordIsolation(Revision revision);
  void ReplaceTokenKey(const std::string& key);
  void Stop(shardpb::Stop::Reason reason, std::string evidence);

  const shardpb::ShardState& current() const { return deps_.shard->state(); }
  void Save(shardpb::ShardState state);  // Invalidates the result of current().

  const Deps deps_;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_SHARD_SHARD_COMMANDS_H_
