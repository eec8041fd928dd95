#include "services/replication/cluster/status/leader_call.h"

#include <algorithm>

namespace synod::cluster {

void LeaderCall::Attempt() {
  const StatusCache::Leadership status = deps_.status_cache->leadership();
  if (status.is_leader) return RunAsLeader();
  // Retry if there is no leader, or if this member was just elected and cannot serve requests yet.
  if (!status.leader || status.leader == status.self) return RetryLater(group::Failure::kNoLeader);
  ForwardTo(status.leader);
}

void LeaderCall::RetryLater(group::Failure failure) {
  const absl::Duration remaining = deadline_ - deps_.clock->Monotonic();
  if (remaining <= absl::ZeroDuration()) return Fail(failure);
  const absl::Duration delay = std::min(backoff_.Next(), remaining);
  if (!deps_.leader_tasks->RunAfter(delay, [call = shared_from_this()] { call->Attempt(); })) {
    Fail(group::Failure::kStopped);
  }
}

}  // namespace synod::cluster
