#include "services/api/core/write_scheduler.h"

#include <utility>
#include <vector>

namespace synod::api {
namespace {

constexpr size_t kMaxWaitingWrites = 32'768;

// How often the scheduler checks for expired writes and for paused clients that may resume (see
// write_queue.h).
constexpr absl::Duration kWritePollInterval = absl::Milliseconds(10);

// After a write times out, it continues to count as in flight for at most this long.
constexpr absl::Duration kMaxInFlightTimeAfterDeadline = absl::Seconds(3);

}  // namespace

WriteScheduler::WriteScheduler(cluster::Backend* backend)
    : backend_(backend), queue_(kMaxWaitingWrites), thread_([this] { Run(); }) {}

WriteScheduler::~WriteScheduler() {
  lifetime_.End();
  {
    absl::MutexLock lock(&mutex_);
    stopping_ = true;
    queue_changed_.Signal();
  }
  thread_.join();
}

bool WriteScheduler::TryStartUnqueued(int64_t cost) {  // `cost` is from kv::EstimateApplyCost().
  if (cost > kMaxCheapCost) return false;
  if (unqueued_cost_.fetch_add(cost, std::memory_order_relaxed) < kMaxUnqueuedCost) return true;
  unqueued_cost_.fetch_sub(cost, std::memory_order_relaxed);
  return false;
}

bool WriteScheduler::Submit(WriteQueue::Write write) {
  std::vector<WriteQueue::Write> ready;
  {
    absl::MutexLock lock(&mutex_);
    const absl::Duration now = backend_->Now();
    if (!queue_.Add(std::move(write), now)) return false;
    ready = queue_.TakeReady(now);
    queue_changed_.Signal();
  }
  for (const WriteQueue::Write& ready_write : ready) ready_write.start();
  return true;
}

void WriteScheduler::Finish(const WriteQueue::Charge& charge,
                            const group::ProposeOutcome& outcome) {
  if (outcome.failure != group::Failure::kTimeout)
    return Release(charge, outcome.result.apply_time);
  RunAfterApplierCatchesUp(
      [this, charge](absl::Duration wait_time) { Release(charge, wait_time); });
}

void WriteScheduler::FinishUnqueued(int64_t cost, const group::ProposeOutcome& outcome) {
  const auto release = [this, cost](absl::Duration) {
    unqueued_cost_.fetch_sub(cost, std::memory_order_relaxed);
  };
  if (outcome.failure != group::Failure::kTimeout) return release(absl::ZeroDuration());
  RunAfterApplierCatchesUp(release);
}

// The next write is started by the scheduler's thread rather than here. A write can fail
// synchronously and call Finish(), so starting the next write here could recurse through the entire
// queue.
void WriteScheduler::Release(const WriteQueue::Charge& charge, absl::Duration apply_time) {
  absl::MutexLock lock(&mutex_);
  queue_.Finish(charge, apply_time, backend_->Now());
  if (!queue_.empty()) queue_changed_.Signal();
}

void WriteScheduler::RunAfterApplierCatchesUp(std::function<void(absl::Duration)> release) {
  const absl::Duration start = backend_->Now();
  auto done = [this, alive = lifetime_.token(), release = std::move(release),
               start](group::Failure failure) {
    // Any result other than these two means that the wait was for a quorum, not for the applier
    // (the thread that applies chosen slots).
    const bool waited_for_applier =
        failure == group::Failure::kNone || failure == group::Failure::kTimeoutNotApplied;
    alive.RunIfAlive(
        [&] { release(waited_for_applier ? backend_->Now() - start : absl::ZeroDuration()); });
  };
  backend_->AwaitReadable(start + kMaxInFlightTimeAfterDeadline, std::move(done));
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
        expired = queue_.Poll(now);
        next_expiry_scan = now + kWritePollInterval;
      }
      ready = queue_.TakeReady(now);
      if (expired.empty() && ready.empty()) {
        queue_changed_.WaitWithTimeout(
            &mutex_, queue_.empty() ? absl::InfiniteDuration() : kWritePollInterval);
      }
    }
    for (const WriteQueue::Write& write : expired) write.expire();
    for (const WriteQueue::Write& write : ready) write.start();
  }
}

}  // namespace synod::api
