// The base class for a client call that only the leader can execute. The call runs locally if this
// member is the leader, and is forwarded to the leader otherwise. The call is retried until its
// deadline, so clients notice a leader change only as a delay.
//
// Thread safety: the steps of a call run one after another, on any thread, and must not block.
#ifndef SYNOD_SERVICES_REPLICATION_CLUSTER_STATUS_LEADER_CALL_H_
#define SYNOD_SERVICES_REPLICATION_CLUSTER_STATUS_LEADER_CALL_H_

#include <memory>

#include "absl/time/time.h"
#include "common/base/backoff.h"
#include "common/base/clock.h"
#include "common/base/ids.h"
#include "services/replication/cluster/status/status_cache.h"
#include "services/replication/group/pipeline/leader_tasks.h"
#include "services/replication/group/requests/outcome.h"

namespace synod::cluster {

// A call must be owned by a shared_ptr.
class LeaderCall : public std::enable_shared_from_this<LeaderCall> {
 public:
  static constexpr absl::Duration kMinRetryDelay = absl::Milliseconds(10);

  // All dependencies must outlive the call.
  struct Deps {
    group::LeaderTasks* leader_tasks;  // Schedules the retries.
    const StatusCache* status_cache;
    const Clock* clock;
  };

  // The delay between attempts starts at kMinRetryDelay and doubles until it reaches
  // `max_retry_delay`, which must not be less.
  LeaderCall(const Deps& deps, MonotonicTime deadline, absl::Duration max_retry_delay)
      : deps_(deps), deadline_(deadline), backoff_(kMinRetryDelay, max_retry_delay) {}
  virtual ~LeaderCall() = default;

  // Invokes RunAsLeader() or ForwardTo(). If no leader is known, invokes RetryLater(kNoLeader).
  void Attempt();

  // Schedules another attempt. If the deadline has passed, invokes Fail(failure) instead. If the
  // member is stopping, invokes Fail(kStopped).
  void RetryLater(group::Failure failure);

  MonotonicTime deadline() const { return deadline_; }

 protected:
  // Each of these two methods must eventually either complete the call or retry it.
  virtual void RunAsLeader() = 0;
  virtual void ForwardTo(NodeId leader) = 0;

  // Completes the call with `failure`.
  virtual void Fail(group::Failure failure) = 0;

  bool has_leader() const { return deps_.status_cache->has_leader(); }

  // Like shared_from_this(), but returns a pointer to the subclass `Derived`.
  template <class Derived>
  std::shared_ptr<Derived> SharedFromThis() {
    return std::static_pointer_cast<Derived>(shared_from_this());
  }

 private:
  const Deps deps_;
  const MonotonicTime deadline_;
  Backoff backoff_;
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_CLUSTER_STATUS_LEADER_CALL_H_
