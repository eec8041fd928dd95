// The steps in which a call waits for other shards. None of them occupies a thread.
//
// Thread safety: unless noted, the functions may be called from any thread. Each `done` callback
// runs exactly once, on the call's event loop.
#ifndef SYNOD_SERVICES_API_CALL_SHARD_WAITS_H_
#define SYNOD_SERVICES_API_CALL_SHARD_WAITS_H_

#include <functional>
#include <limits>
#include <string>
#include <utility>

#include "services/api/call/admitted_call.h"
#include "services/api/wire/placement_error.h"
#include "services/replication/interface/sharding.h"

namespace synod::api {

// Returns a callback for cluster::Sharding that passes its result to `done` on the event loop.
template <class Done>
auto OnLoopOf(const AdmittedCall& call, Done done) {
  return [&loop = call.loop(), done = std::move(done)](auto result) {
    loop.Post([done, result = std::move(result)]() mutable { done(std::move(result)); });
  };
}

// Returns the shard map of `view`, which is empty if there has never been a shard.
const shardpb::ShardMap& ShardMapOf(const kv::ReadView& view);

// Lets the shard that serves `request` schedule it fairly among the clients of the root.
void SetClient(const ClientId& client, shardpb::Request& request);

// Polls `try_acquire` until it succeeds, and then runs `done` with true. Runs `done` with false if
// the call is canceled or `deadline` passes first. Records `limit` if it has to wait. Must be
// called on the event loop.
void AwaitResource(const AdmittedCall& call, MonotonicTime deadline,
                   std::function<bool()> try_acquire, std::function<void(bool)> done,
                   Limit limit = Limit::kSpanningReads);

// Like OtherShardError(), but lets a balancer try another member if this one is the likely cause.
absl::Status ShardWaitError(const AdmittedCall& call, const absl::Status& cause,
                            ChangeState change);

// Returns the newest revision of `clock` if it is above that of `view` and its tag is valid, and
// otherwise the revision of `view`. Some shard has reached the result.
kv::Revision ProvenRevision(const kv::ReadView& view, const etcd::CallerClock& clock);

// Stands for the highest revision of any shard.
inline constexpr kv::Revision kPresentRevision = std::numeric_limits<kv::Revision>::max();

struct RevisionWait {
  kv::Revision revision = 0;                       // The argument of AwaitRevision().
  group::Failure failure = group::Failure::kNone;  // Set only if this member's own shard failed.
  cluster::Alignment alignment = {};               // Incomplete if none was needed.
};
// Raises this member's revision to `revision`, but not beyond the highest revision of any shard.
// Goes as far as `clock` proves, and aligns the reachable shards if that is not enough. The caller
// must check the revision afterward. In the first overload, `done` runs on any thread.
void AwaitRevision(cluster::Backend& backend, const etcd::CallerClock& clock, kv::Revision revision,
                   MonotonicTime deadline, std::function<void(RevisionWait)> done);
void AwaitRevision(const AdmittedCall& call, kv::Revision revision, MonotonicTime deadline,
                   std::function<void(RevisionWait)> done);

// Returns whether a write of keys by `call` needs the two functions below.
bool MustAlignWrite(const AdmittedCall& call);
// Raises this shard to the highest revision of the reachable shards. Clients may have seen one that
// no alignment has covered, for example after a lease has expired or this shard was silent.
void AlignBeforeWrite(const AdmittedCall& call, std::function<void(group::Failure)> done);
// Waits until the reachable shards have reached `revision`, that of the write, so that every later
// write gets a higher one. `done` receives OK or the error for the client.
void AlignWrite(const AdmittedCall& call, kv::Revision revision,
                std::function<void(const absl::Status&)> done);

// Returns the user whose permissions on a lease's keys in other shards must be checked, or an empty
// string if `principal` may write all keys or no key is outside the root.
std::string UserToCheckInShards(const kv::ReadView& view, const kv::Principal& principal);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CALL_SHARD_WAITS_H_
