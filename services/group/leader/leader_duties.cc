#include "services/group/leader/leader_duties.h"

#include <utility>

namespace synod::group {

void LeaderDuties::Refuse() {
  std::multimap<absl::Duration, std::function<void()>> waiting;
  {
    absl::MutexLock lock(&mutex_);
    refusing_ = true;
    waiting.swap(waiting_);
  }
  for (const auto& [at, work] : waiting) work();
}

void LeaderDuties::Every(absl::Duration interval, Duty duty) {
  After(interval, [this, interval, duty = std::move(duty)] {
    const auto again = [this, interval, duty] { Every(interval, duty); };
    const paxos::ReplicaStatus status = Status();
    status.leader_serves ? duty(status, again) : again();
  });
}

bool LeaderDuties::After(absl::Duration delay, std::function<void()> work) {
  {
    absl::MutexLock lock(&mutex_);
    if (refusing_) return false;
    waiting_.emplace(clock_->Monotonic() + delay, std::move(work));
  }
  worker_->Wake();
  return true;
}

void LeaderDuties::OnStatus(const paxos::ReplicaStatus& status) {
  absl::MutexLock lock(&mutex_);
  status_ = status;
}

paxos::ReplicaStatus LeaderDuties::Status() const {
  absl::MutexLock lock(&mutex_);
  return refusing_ ? paxos::ReplicaStatus() : status_;
}

absl::Duration LeaderDuties::Turn() {
  std::function<void()> work;
  {
    absl::MutexLock lock(&mutex_);
    if (waiting_.empty()) return absl::InfiniteDuration();
    const absl::Duration wait = waiting_.begin()->first - clock_->Monotonic();
    if (wait > absl::ZeroDuration()) return wait;
    work = std::move(waiting_.extract(waiting_.begin()).mapped());
  }
  work();
  return absl::ZeroDuration();
}

}  // namespace synod::group
