// The interface through which the API reaches other shards and serves their calls. See
// docs/internals/sharding-protocol.md.
//
// Errors are meant for clients. If a shard does not respond by the deadline, the error is
// Unavailable and names the shard.
//
// Thread safety: thread-safe. Each `done` callback runs exactly once, on any thread, possibly
// before the method returns, and must not block.
#ifndef SYNOD_SERVICES_REPLICATION_INTERFACE_SHARDING_H_
#define SYNOD_SERVICES_REPLICATION_INTERFACE_SHARDING_H_

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "services/replication/interface/shard_client.h"
#include "services/store/kv/model/types.h"
#include "synod/sharding/v1/admin.pb.h"

namespace synod::cluster {

struct Alignment {
  kv::Revision revision = 0;  // 0 if the root did not respond.
  bool is_complete = false;   // No shard was skipped.
};

class Sharding {
 public:
  using StatusCallback = std::function<void(absl::Status)>;
  using Handler = std::function<void(const shardpb::Request&, MonotonicTime deadline,
                                     ShardCallback<shardpb::Response> done)>;
  enum class Callers : uint8_t { kAnyone, kAnyShard, kRoot };

  virtual ~Sharding() = default;

  // Returns whether the local state, which may be stale, confirms `credentials`. Does no I/O.
  virtual bool Authenticate(const ShardCredentials& credentials) const = 0;
  // Serves a call from the network. Fails with Unauthenticated if the caller may not make it.
  virtual void Serve(const ShardCredentials& credentials, shardpb::Request request,
                     MonotonicTime deadline, ShardCallback<shardpb::Response> done) = 0;
  // Makes `handler`, which must not block, serve one kind of request. Null removes the handler.
  // Once this method returns, the previous handler is never called again.
  virtual void SetHandler(shardpb::Request::KindCase kind, Callers callers, Handler handler) = 0;

  // Calls `shard`, which may be this member's own, and tries its other members while the result is
  // Unavailable. Shards other than the root can call only the root.
  virtual void Call(std::string shard, shardpb::Request request, MonotonicTime deadline,
                    ShardCallback<shardpb::Response> done) = 0;

  // Returns false until this member has compared its state with the shards that it can reach,
  // which it does once after it has started. It must not serve clients before then, because its
  // data may have been rolled back. `done` of AwaitVerification() runs when that is complete.
  virtual bool is_verified() const = 0;
  virtual void AwaitVerification(MonotonicTime deadline, StatusCallback done) = 0;

  // Reads the grant IDs of `leases` linearizably from the root. Unless `user` is empty, fails with
  // PermissionDenied if a lease has a key in another shard that the user may not write. If such a
  // shard is unreachable, only the user who granted the lease passes. Concurrent calls are batched.
  virtual void CheckLeases(std::vector<int64_t> leases, std::string user, MonotonicTime deadline,
                           ShardCallback<std::vector<kv::LeaseGrantId>> done) = 0;

  // Waits until this member has reached `revision`, which another shard must have reached.
  virtual void RaiseRevision(kv::Revision revision, MonotonicTime deadline,
                             StatusCallback done) = 0;

  // Returns a revision that the root and `shards` have all reached, and that covers every write
  // that any of them acknowledged before this call. Empty `shards` selects all. Implies Sync().
  virtual void Align(std::vector<std::string> shards, MonotonicTime deadline,
                     ShardCallback<kv::Revision> done) = 0;
  // Like Align() for the shards that have a range, but skips a shard that does not respond within
  // a second, or sooner if `deadline` is near. Later calls skip that shard at once, until it
  // responds. Fails only if this member's own shard does. Concurrent calls are batched.
  virtual void AlignReachable(MonotonicTime deadline, ShardCallback<Alignment> done) = 0;
  // Aligns the reachable shards before or after a write at or above `revision`, and raises this
  // member to the result. If the root does not respond, records durably that the write is out of
  // order, so that the watchers that may miss a write are canceled once the root is back.
  virtual void AlignWrite(kv::Revision revision, MonotonicTime deadline,
                          ShardCallback<Alignment> done) = 0;

  // The remaining methods fail with FailedPrecondition unless this member belongs to the root.

  // Waits until all shards have the root's current map, users, roles and compaction revision.
  virtual void Sync(MonotonicTime deadline, StatusCallback done) = 0;
  // Must precede a client's compaction. Aligns the shards if the root has not reached `revision`,
  // and briefly waits for a running copy to pass it.
  virtual void PrepareCompaction(kv::Revision revision, MonotonicTime deadline,
                                 StatusCallback done) = 0;
  // Waits until the keys of `grant`, which the root has revoked, are deleted in all shards.
  // Returns a revision of this member that includes the deletions. Unless `user` is empty, skips an
  // unreachable shard in which that user may write no key.
  virtual void EndLease(kv::LeaseGrantId grant, std::string user, MonotonicTime deadline,
                        ShardCallback<kv::Revision> done) = 0;

  // See protos/synod/sharding/v1/admin.proto.
  virtual void AddShard(shardpb::AddShardRequest request, MonotonicTime deadline,
                        ShardCallback<shardpb::ShardMap> done) = 0;
  virtual void RemoveShard(shardpb::RemoveShardRequest request, MonotonicTime deadline,
                           ShardCallback<shardpb::ShardMap> done) = 0;
  virtual void StartMove(shardpb::MoveRequest request, MonotonicTime deadline,
                         ShardCallback<shardpb::ShardMap> done) = 0;
  virtual void CheckMove(shardpb::CheckMoveRequest request, MonotonicTime deadline,
                         ShardCallback<shardpb::CheckMoveResponse> done) = 0;
  virtual void AbortMove(shardpb::AbortMoveRequest request, MonotonicTime deadline,
                         ShardCallback<shardpb::ShardMap> done) = 0;
  virtual void ListShards(shardpb::ListShardsRequest request, MonotonicTime deadline,
                          ShardCallback<shardpb::ListShardsResponse> done) = 0;

  // Returns the coordinator's latest report, or nullopt if it does not run on this member.
  virtual std::optional<shardpb::Report> report() const = 0;
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_INTERFACE_SHARDING_H_
