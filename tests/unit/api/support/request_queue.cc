#include "tests/unit/api/support/request_queue.h"

#include <algorithm>
#include <utility>

namespace synod::api {

RequestQueue::RequestQueue(std::function<MonotonicTime()> now)
    : now_(std::move(now)), thread_([this] { Run(); }) {}

RequestQueue::~RequestQueue() {
  {
    absl::MutexLock lock(&mutex_);
    stopping_ = true;
    wake_.SignalAll();
  }
  thread_.join();
}

void RequestQueue::FailWith(group::Failure failure) {
  absl::MutexLock lock(&mutex_);
  failure_ = failure;
}

void RequestQueue::Stall(bool stalled) {
  absl::MutexLock lock(&mutex_);
  stalled_ = stalled;
  wake_.SignalAll();
}

bool RequestQueue::AwaitStalledRequests(size_t count) {
  absl::MutexLock lock(&mutex_);
  const auto enough_requests_stalled = [&]() ABSL_SHARED_LOCKS_REQUIRED(mutex_) {
    return stalled_ && work_queue_.size() >= count;
  };
  return mutex_.AwaitWithTimeout(absl::Condition(&enough_requests_stalled), absl::Seconds(20));
}

MonotonicTime RequestQueue::max_deadline() const {
  absl::MutexLock lock(&mutex_);
  return max_deadline_;
}

absl::Duration RequestQueue::last_timeout() const {
  absl::MutexLock lock(&mutex_);
  return last_timeout_;
}

void RequestQueue::Enqueue(MonotonicTime deadline, Work work) {
  absl::MutexLock lock(&mutex_);
  last_timeout_ = deadline - now_();
  max_deadline_ = std::max(max_deadline_, deadline);
  work_queue_.emplace(deadline, std::move(work));
  wake_.SignalAll();
}

void RequestQueue::Run() {
  while (true) {
    Work work;
    group::Failure failure = group::Failure::kNone;
    {
      absl::MutexLock lock(&mutex_);
      while (work_queue_.empty() ||
             (stalled_ && !stopping_ && work_queue_.begin()->first > now_())) {
        if (work_queue_.empty() && stopping_) return;
        const absl::Duration wait_time =
            work_queue_.empty() ? absl::InfiniteDuration() : work_queue_.begin()->first - now_();
        wake_.WaitWithTimeout(&mutex_, wait_time);
      }
      failure = stopping_  ? group::Failure::kStopped
                : stalled_ ? group::Failure::kTimeout
                           : failure_;
      work = std::move(work_queue_.begin()->second);
      work_queue_.erase(work_queue_.begin());
    }
    work(failure);
  }
}

}  // namespace synod::api
