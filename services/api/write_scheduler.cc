#include "services/api/write_scheduler.h"

#include <utility>
#include <vector>

namespace synod::api {
namespace {

constexpr size_t kMaxWaitingWrites = 32'768;

// How late the end of a pause or a deadline is noticed at most.
constexpr absl::Duration kWritePollInterval = absl::Milliseconds(10);

// How long a write stays in flight after its client's deadline.
constexpr absl::Duration kMaxTimeInFlight = absl::Seconds(3);

}  // namespace

WriteScheduler::WriteScheduler(Backend* backend)
    : backend_(backend), queue_(kMaxWaitingWrites), thread_([this] { Run(); }) {
  absl::MutexLock lock(&self_->mutex);
  self_->scheduler = this;
}

WriteScheduler::~WriteScheduler() {
  {
    absl::MutexLock lock(&self_->mutex);
    self_->scheduler = nullptr;
  }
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
    ready = queue_.TakeReady(backend_->Now());
    changed_.Signal();
  }
  for (const WriteQueue::Write& one : ready) one.start();
  return true;
}

// Leaves the next start to the scheduler's thread. A start can fail at once and call Finish(), so
// starting here could recurse through the whole queue.
void WriteScheduler::Finish(const WriteQueue::Charge& charge, absl::Duration apply_time) {
  absl::MutexLock lock(&mutex_);
  queue_.Finish(charge, apply_time, backend_->Now());
  if (!queue_.empty()) changed_.Signal();
}

void WriteScheduler::FinishAfterTimeout(const WriteQueue::Charge& charge) {
  const absl::Duration timed_out = backend_->Now();
  const auto finish = [self = self_, charge, timed_out](group::Failure failure) {
    absl::MutexLock lock(&self->mutex);
    if (self->scheduler == nullptr) return;
    // Other failures mean that the read waited for a quorum, not for the applier.
    const bool waited_for_applier =
        failure == group::Failure::kNone || failure == group::Failure::kTimeoutNotApplied;
    const absl::Duration waited = self->scheduler->backend_->Now() - timed_out;
    self->scheduler->Finish(charge, waited_for_applier ? waited : absl::ZeroDuration());
  };
  backend_->AwaitReadable(timed_out + kMaxTimeInFlight, finish);
}

void WriteScheduler::Run() {
  absl::Duration next_expiry_scan = -absl::InfiniteDuration();
  for (;;) {
    std::vector<WriteQueue::Write> expired;
    std::vector<WriteQueue::Write> ready;
    {
      absl::MutexLock lock(&mutex_);
      if (stopping_) return;
      const absl::Duration now = backend_->Now();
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
