// The parts of steps that involve other shards. They keep shards out of the handlers: each function
// does the right thing in a cluster without shards, too.
//
// Thread safety: the functions must be called like the steps of Call.
#ifndef SYNOD_SERVICES_API_CALL_SHARD_STEPS_H_
#define SYNOD_SERVICES_API_CALL_SHARD_STEPS_H_

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "services/api/call/call.h"
#include "services/api/call/sharded_calls.h"

namespace synod::api {

// Returns whether `request` changes something that all shards share.
inline bool ConcernsOtherShards(const kv::Request& request) {
  return std::holds_alternative<kv::CompactRequest>(request) ||
         std::holds_alternative<kv::AuthRequest>(request) ||
         std::holds_alternative<kv::LeaseGrantRequest>(request) ||
         std::holds_alternative<kv::LeaseRevokeRequest>(request);
}

// Implements Call::Write() for such a request. The write succeeds once it has taken effect in all
// shards. Only the root stores leases, so a grant from another shard has no revision.
void WriteAcrossShards(Call& call, kv::Request request, WriteCallback then);

// The second half of WriteAcrossShards() for a change of users or a compaction that this member's
// shard has applied with `result`.
void AwaitCopies(Call& call, kv::Result result, WriteCallback then);

// Runs `then` on the event loop, after a brief attempt to reach the newest revision of the cluster.
// Makes that attempt only if the member stands in for the whole cluster.
void TryToCatchUp(Call& call, std::function<void()> then);

// Sends this member's `response` to `request`, extended to all of the cluster that the call covers.
void RespondForWholeCluster(Call& call, const etcdserverpb::AlarmRequest& request,
                            etcdserverpb::AlarmResponse response, kv::Revision revision);

// Returns the reason if this member has stopped serving because its data is contradicted.
absl::Status CheckNotStopped(const kv::ReadView& view);

// Returns an error unless this member may propose a change of users.
absl::Status CheckOwnsUsers(const kv::ReadView& view);

// Returns OK if the client may read every key that `view` lacks but that may have a lease.
absl::Status AuthorizeRemoteLeaseKeys(const Call& call, const kv::ReadView& view);

// Reads the keys of a lease, wherever they are stored. Must be owned by the call.
class LeaseKeyReader {
 public:
  // Must be called from a read function. Returns the keys in order, or nullopt if it has failed or
  // restarted the read.
  std::optional<std::vector<std::string>> Read(Call& call, const kv::ReadView& view,
                                               const kv::Lease& lease);

 private:
  std::optional<int64_t> walked_grant_id_;  // The grant whose keys are in `walked_`.
  ShardedCalls::LeaseKeys walked_;
  std::unique_ptr<ShardedCalls::Task> walk_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CALL_SHARD_STEPS_H_
