// What the Lock and Election services need to know if a queue of candidates can move to another
// shard. Without shards, the checks succeed and the other functions have nothing to do.
//
// Thread safety: the functions must run on the thread that is handling the call.
#ifndef SYNOD_SERVICES_API_LOCKS_QUEUE_PLACEMENT_H_
#define SYNOD_SERVICES_API_LOCKS_QUEUE_PLACEMENT_H_

#include <functional>

#include "absl/status/statusor.h"
#include "services/api/call/call.h"
#include "services/api/locks/candidates.h"

namespace synod::api {

// Returns whether the members that store the queue also store leases.
inline bool GrantConfirmsQuorum(const Call& call) {
  return call.is_in_root();
}

// Makes `txn` fail unless one shard has the whole queue.
void RequireWholeQueue(const Call& call, const CandidateRange& candidates, kv::TxnRequest& txn);

// Returns the error for the client unless `view` has the queue as of `revision`, where 0 is the
// current revision. The error lets a stream continue elsewhere at `position`, unless that is 0.
absl::Status CheckQueueIsHere(const kv::ReadView& view, const CandidateRange& candidates,
                              kv::Revision revision = 0, kv::Revision position = 0);

// Like CheckQueueIsHere(), for a call that has written its key. Returns the revision to report.
absl::StatusOr<kv::Revision> CheckJoinedQueueIsHere(const kv::ReadView& view,
                                                    const CandidateRange& candidates);

// Returns whether `error` tells the client to repeat its call once the queue has moved.
bool IsQueueMoving(const absl::Status& error);

// Follows a withdrawal that has failed with such an error. Waits until the key is no longer frozen.
// Runs `withdraw_here` if the key has stayed. Otherwise, withdraws it from the shard that owns it,
// and passes the result to `done`. `own_key` is as in TxnToWithdraw(), and must outlive the step.
// Must be called on the event loop.
void WithdrawAfterMove(Call& call, const kv::KeyValue& own_key, std::function<void()> withdraw_here,
                       std::function<void(const absl::Status&)> done);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_LOCKS_QUEUE_PLACEMENT_H_
