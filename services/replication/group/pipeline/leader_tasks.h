// Schedules background tasks that run only on the leader, such as corruption checks and the
// promotion of members that have caught up. All tasks share one worker.
//
// A task receives the ballot with which this replica became the leader. The task's work becomes
// invalid once this replica loses leadership. After each asynchronous step, the task must therefore
// pass the ballot to IsLeaderAt() and stop if the result is false. Tasks must use callbacks instead
// of blocking. After a leader change, the tasks run on the new leader.
//
// The effect of a task's command never depends on the clock of the member that applies it.
//
// Thread safety: thread-safe, except that Start() and Stop() must not be called concurrently.
#ifndef SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_LEADER_TASKS_H_
#define SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_LEADER_TASKS_H_

#include <functional>
#include <map>
#include <memory>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/clock.h"
#include "services/paxos/replica.h"
#include "services/replication/group/runtime/worker.h"

namespace synod::group {

class LeaderTasks {
 public:
  // `status.leader_ballot` is this replica's ballot. The task must call `done` exactly once, on any
  // thread, after all of its work has finished.
  using PeriodicTask =
      std::function<void(const paxos::ReplicaStatus& status, std::function<void()> done)>;

  // `clock` must outlive this object.
  LeaderTasks(const Clock* clock, std::unique_ptr<Worker> worker)
      : clock_(clock), worker_(std::move(worker)) {}

  void Start() {
    worker_->Start([this] { return RunOnce(); });
  }
  void Stop() { worker_->Stop(); }

  // Prevents new tasks from starting, and makes IsLeaderAt() return false so that running tasks
  // stop. Immediately runs all work that was scheduled with RunAfter().
  void Shutdown();

  // Runs `task` every `interval` while this replica is the leader. The interval is measured from
  // the end of the previous run.
  void RunEvery(absl::Duration interval, PeriodicTask task);

  // Runs `work` once after `delay`, even if this replica is not the leader. After Shutdown(),
  // returns false without running `work`.
  bool RunAfter(absl::Duration delay, std::function<void()> work);

  // Updates the replica status. Called by the Paxos driver (driver.h).
  void OnStatus(const paxos::ReplicaStatus& status);

  paxos::ReplicaStatus Status() const;  // Returns a non-leader status after Shutdown().
  // Returns whether this replica is still the leader at `ballot` and is ready to serve.
  bool IsLeaderAt(const paxos::Ballot& ballot) const {
    const paxos::ReplicaStatus status = Status();
    return status.leader_serving && status.leader_ballot == ballot;
  }

 private:
  absl::Duration RunOnce();

  const Clock* const clock_;
  mutable absl::Mutex mutex_;
  bool shut_down_ ABSL_GUARDED_BY(mutex_) = false;
  paxos::ReplicaStatus status_ ABSL_GUARDED_BY(mutex_);
  std::multimap<MonotonicTime, std::function<void()>> scheduled_work_
      ABSL_GUARDED_BY(mutex_);  // Keyed by due time.
  const std::unique_ptr<Worker> worker_;
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_LEADER_TASKS_H_
