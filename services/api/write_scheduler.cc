#include "services/api/write_scheduler.h"

#include <utility>
#include <vector>

namespace synod::api {
namespace {

constexpr size_t kMaxWaitingWrites = 32'768;

// How late the end of a pause or a deadline is noticed at most.
constexpr absl::Duration kWritePollInterval = absl::Milliseconds(10);

}  // namespace

WriteScheduler::WriteScheduler(std::function<absl::Duration()> now)
    : now_(std::move(now)), queue_(kMaxWaitingWrites), thread_([this] { Run(); }) {}

WriteScheduler::~WriteScheduler() {
  {
    absl::MutexLock lock(&mutex_);
    stopping_ = true;
    changed_.Signal();
  }
  thread_.join();
}

bool WriteScheduler::Submit(WriteQueue::Write write) {
  std::vector<WriteQueue::Write> ready;
  {
    absl::MutexLock lock(&mutex_);
    if (!queue_.Add(std::move(write))) return false;
    ready = queue_.TakeReady(now_());
    changed_.Signal();
  }
  for (const WriteQueue::Write& one : ready) one.start();
  return true;
}

// Leaves the next start to the scheduler's thread. A start can fail at once and call Finish(), so
// starting here could recurse through the whole queue.
void WriteScheduler::Finish(const WriteQueue::Charge& charge,
                            std::optional<absl::Duration> apply_time) {
  absl::MutexLock lock(&mutex_);
  queue_.Finish(charge, apply_time, now_());
  if (!queue_.empty()) changed_.Signal();
}

void WriteScheduler::Run() {
  absl::Duration next_expiry_scan = -absl::InfiniteDuration();
  for (;;) {
    std::vector<WriteQueue::Write> expired;
    std::vector<WriteQueue::Write> ready;
    {
      absl::MutexLock lock(&mutex_);
      if (stopping_) return;
      const absl::Duration now = now_();
      if (now >= next_expiry_scan) {
        expired = queue_.TakeExpired(now);
        next_expiry_scan = now + kWritePollInterval;
      }
      ready = queue_.TakeReady(now);
      if (expired.empty() && ready.empty()) {
        changed_.WaitWithTimeout(&mutex_,
                                 queue_.empty() ? absl::InfiniteDuration() : kWritePollInterval);
      }
    }
    for (const WriteQueue::Write& write : expired) write.expire();
    for (const WriteQueue::Write& write : ready) write.start();
  }
}

}  // namespace synod::api
