#include "services/replication/group/pipeline/leader_tasks.h"

namespace synod::group {

void LeaderTasks::Shutdown() {
  std::multimap<MonotonicTime, std::function<void()>> remaining_work;
  {
    absl::MutexLock lock(&mutex_);
    shut_down_ = true;
    remaining_work.swap(scheduled_work_);
  }
  for (const auto& [due_time, work] : remaining_work) work();
}

void LeaderTasks::RunEvery(absl::Duration interval, PeriodicTask task) {
  RunAfter(interval, [this, interval, task = std::move(task)] {
    const auto reschedule = [this, interval, task] { RunEvery(interval, task); };
    const paxos::ReplicaStatus status = Status();
    status.leader_serving ? task(status, reschedule) : reschedule();
  });
}

bool LeaderTasks::RunAfter(absl::Duration delay, std::function<void()> work) {
  {
    absl::MutexLock lock(&mutex_);
    if (shut_down_) return false;
    scheduled_work_.emplace(clock_->Monotonic() + delay, std::move(work));
  }
  worker_->Wake();
  return true;
}

void LeaderTasks::OnStatus(const paxos::ReplicaStatus& status) {
  absl::MutexLock lock(&mutex_);
  status_ = status;
}

paxos::ReplicaStatus LeaderTasks::Status() const {
  absl::MutexLock lock(&mutex_);
  return shut_down_ ? paxos::ReplicaStatus() : status_;
}

absl::Duration LeaderTasks::RunOnce() {
  std::function<void()> work;
  {
    absl::MutexLock lock(&mutex_);
    if (scheduled_work_.empty()) return absl::InfiniteDuration();
    const absl::Duration wait = scheduled_work_.begin()->first - clock_->Monotonic();
    if (wait > absl::ZeroDuration()) return wait;
    work = std::move(scheduled_work_.extract(scheduled_work_.begin()).mapped());
  }
  work();
  return absl::ZeroDuration();
}

}  // namespace synod::group
