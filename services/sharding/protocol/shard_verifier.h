// Checks that this member's cluster is still the one that the other shards know, and stops the
// cluster if it is not. ShardSyncer makes the remaining check, for a rollback, with every sync. See
// "Contradictions" in docs/internals/sharding-protocol.md.
//
// A failed call is never evidence. A check that gets no response is skipped, except that a root
// waits while it may be a copy.
//
// Not thread-safe. Runs on LocalShard::tasks.
#ifndef SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_VERIFIER_H_
#define SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_VERIFIER_H_

#include <functional>
#include <string>

#include "services/sharding/protocol/shard_syncer.h"

namespace synod::sharding {

// Returns the VerifyRequest.token_key_proof of a cluster that is becoming a root. It derives from
// secrets that earlier copies of the cluster have too: the token key and this member's own secret.
std::string ProveShardOfRoot(const LocalShard& local);

class ShardVerifier {
 public:
  // The arguments must outlive the verifier.
  ShardVerifier(LocalShard* local, ShardCaller* caller, ShardSyncer* syncer)
      : local_(*local), caller_(*caller), syncer_(*syncer) {}

  // Makes the checks of a member that has just started, because only a restart can bring back old
  // data. Fails with Unavailable if the member's own cluster has no quorum, or while the member may
  // be a copy.
  void VerifyStart(MonotonicTime deadline, ShardCallback<bool> done);

  // In a shard other than the root, checks that the root has neither removed the shard nor been
  // replaced, and lets the root check itself.
  void VerifyWithRoot(bool is_starting, std::function<void()> done);
  // Serves the other side of VerifyWithRoot(). Checks `credentials` by itself, because the root may
  // have lost or removed the caller.
  void Serve(const cluster::ShardCredentials& credentials, const shardpb::VerifyRequest& request,
             MonotonicTime deadline, ShardCallback<shardpb::Response> done);

 private:
  // Fails and exits if another process has this member's ID at one of the cluster's URLs.
  void FindOriginal(const shardpb::Shard& own_shard, ShardCallback<bool> done);
  void AwaitSilentOriginal(const shardpb::Shard& root, ShardCallback<bool> done);
  // Stops the shard if another cluster has taken the place of the root of `map`.
  void FindNewRoot(const shardpb::ShardMap& map, std::function<void()> done);
  void ServeAfterRead(const ShardView& view, const cluster::ShardCredentials& credentials,
                      const shardpb::VerifyRequest& request, MonotonicTime deadline,
                      ShardCallback<shardpb::Response> done);
  // Syncs the shard and advances its checkpoint, `count` times.
  void AdvanceCheckpoint(const std::string& name, int count, MonotonicTime deadline,
                         std::function<void()> done);

  LocalShard& local_;
  ShardCaller& caller_;
  ShardSyncer& syncer_;
  // Proves that this process is at a URL of the root, even if it cannot reach that URL itself.
  bool is_reached_by_shard_ = false;
};

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_VERIFIER_H_
