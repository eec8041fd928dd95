#include "services/cluster/lease/lease_router.h"

#include <algorithm>
#include <utility>

namespace synod::cluster {
namespace {

using group::Failure;

// Retries use exponential backoff because many queries may be waiting after a leader change.
constexpr absl::Duration kMinLeaseBackoff = absl::Milliseconds(10);
constexpr absl::Duration kMaxLeaseBackoff = absl::Milliseconds(160);

}  // namespace

struct LeaseRouter::Call {
  LeaseQuery query;
  absl::Duration deadline;
  LeaseOutcomeCallback done;
  absl::Duration backoff = kMinLeaseBackoff;
};

void LeaseRouter::Query(const LeaseQuery& query, absl::Duration deadline,
                        LeaseOutcomeCallback done) {
  Attempt(std::make_shared<Call>(Call{query, deadline, std::move(done)}));
}

void LeaseRouter::Attempt(const CallPtr& call) {
  const NodeStatus status = deps_.status_cache->Read(deps_.clock->Monotonic());
  if (status.is_leader) {
    return deps_.lessor->Query(
        {call->query}, call->deadline,
        [this, call](const std::vector<LeaseResult>& results) { OnResult(call, results.front()); });
  }
  if (!status.leader || status.leader == status.self) return RetryLater(call);
  deps_.link->Query(status.leader, call->query,
                    [this, call](const LeaseResult& result) { OnResult(call, result); });
}

void LeaseRouter::OnResult(const CallPtr& call, const LeaseResult& result) {
  if (result.kind == LeaseResult::Kind::kRetry) return RetryLater(call);
  call->done({Failure::kNone, result});
}

void LeaseRouter::RetryLater(const CallPtr& call) {
  const absl::Duration now = deps_.clock->Monotonic();
  if (now >= call->deadline) {
    const bool has_leader = static_cast<bool>(deps_.status_cache->Read(now).leader);
    return call->done({has_leader ? Failure::kTimeout : Failure::kNoLeader, {}});
  }
  const absl::Duration backoff = std::min(call->backoff, call->deadline - now);
  call->backoff = std::min(2 * call->backoff, kMaxLeaseBackoff);
  if (!deps_.leader_tasks->RunAfter(backoff, [this, call] { Attempt(call); })) {
    call->done({Failure::kStopped, {}});
  }
}

}  // namespace synod::cluster
