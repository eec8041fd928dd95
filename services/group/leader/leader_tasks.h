// What only the leader does beside deciding slots: it compares the members' data, and gives members
// that have caught up their vote. One worker for all of it.
//
// A duty is told the ballot at which this replica leads and serves. It must not block: it is called
// back by what it waits for, and asks Leads before it goes on, because what it has begun is void
// once that ballot is over. The next leader has the same duties.
//
// Thread-safety: all methods from any thread; Start and Stop from one at a time.
#ifndef SYNOD_SERVICES_GROUP_LEADER_LEADER_TASKS_H_
#define SYNOD_SERVICES_GROUP_LEADER_LEADER_TASKS_H_

#include <functional>
#include <map>
#include <memory>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/clock.h"
#include "services/group/worker.h"
#include "services/paxos/replica.h"

namespace synod::group {

class LeaderTasks {
 public:
  // `status.leader_ballot` is this replica's own. `done` runs once, from any thread, when nothing
  // of the duty is under way any more.
  using PeriodicTask =
      std::function<void(const paxos::ReplicaStatus& status, std::function<void()> done)>;

  // The clock outlives this.
  LeaderTasks(const Clock* clock, std::unique_ptr<Worker> worker)
      : clock_(clock), worker_(std::move(worker)) {}

  void Start() {
    worker_->Start([this] { return RunOnce(); });
  }
  void Stop() { worker_->Stop(); }

  // No duty begins any more, and what has begun is void. Runs what After has taken, at once.
  void Shutdown();

  // Looks each `interval`, counted from the end of the last time, whether this replica leads, and
  // runs the duty if so.
  void RunEvery(absl::Duration interval, PeriodicTask task);

  // Runs `work` once, also when another one leads by then. False, and not at all, after Refuse.
  bool RunAfter(absl::Duration delay, std::function<void()> work);

  // The replica as it is now; the driver's.
  void OnStatus(const paxos::ReplicaStatus& status);

  // Whether this replica still leads and serves at `ballot`.
  bool IsLeaderAt(const paxos::Ballot& ballot) const {
    const paxos::ReplicaStatus status = Status();
    return status.leader_serving && status.leader_ballot == ballot;
  }

 private:
  absl::Duration RunOnce();
  paxos::ReplicaStatus Status() const;  // that of one that does not lead, after Refuse

  const Clock* const clock_;
  mutable absl::Mutex mutex_;
  bool shut_down_ ABSL_GUARDED_BY(mutex_) = false;
  paxos::ReplicaStatus status_ ABSL_GUARDED_BY(mutex_);
  std::multimap<absl::Duration, std::function<void()>> scheduled_
      ABSL_GUARDED_BY(mutex_);  // by time
  const std::unique_ptr<Worker> worker_;
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_LEADER_LEADER_TASKS_H_
