#include "services/api/core/write_scheduler.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"
#include "services/kv/command/apply_cost.h"

namespace synod::api {
namespace {

constexpr int64_t kMaxClientCostInFlight = kv::kMaxApplyCost;
constexpr int64_t kMaxTotalCostInFlight = 4 * kv::kMaxApplyCost;

// Expected apply time of a write that costs kv::kMaxApplyCost. See WriteQueue for costs.
constexpr absl::Duration kMaxExpectedApplyTime = absl::Milliseconds(10);
constexpr int kPauseFactor = 3;  // A client is paused for this multiple of the excess apply time.
// Maximum time for which a client is paused after a slow write. A process or disk stall can make
// one write look very slow. Without this limit, such a stall could lock the client out for a long
// time.
constexpr absl::Duration kMaxClientPause = absl::Seconds(3);

constexpr size_t kMaxWaitingWrites = 32'768;

// How often the scheduler checks for expired writes and for paused clients that may resume (see
// WriteQueue).
constexpr absl::Duration kWritePollInterval = absl::Milliseconds(10);

// After a write times out, it continues to count as in flight for at most this long.
constexpr absl::Duration kMaxInFlightTimeAfterDeadline = absl::Seconds(3);

}  // namespace

bool WriteQueue::Add(Write write, MonotonicTime now) {
  if (!queue_slots_.Acquire(write.charge.client)) return false;
  Account& account = accounts_[write.charge.client];
  account.waiting_writes.push_back(std::move(write));
  Schedule(account, now);
  return true;
}

void WriteQueue::Schedule(Account& account, MonotonicTime now) {
  if (account.scheduled || !account.CanStart(now)) return;
  account.scheduled = true;
  run_queue_.Push(account.waiting_writes.front().charge.client, &account);
}

bool WriteQueue::Account::CanStart(MonotonicTime now) const {
  return !waiting_writes.empty() && paused_until <= now &&
         cost_in_flight + waiting_writes.front().charge.cost <= kMaxClientCostInFlight;
}

std::vector<WriteQueue::Write> WriteQueue::TakeReady(MonotonicTime now) {
  std::vector<Write> ready;
  while (next_account_ != nullptr || !run_queue_.empty()) {
    if (next_account_ == nullptr) next_account_ = run_queue_.Pop();
    Account& account = *next_account_;
    // While the account was in the run queue, it may have been paused or its writes may have
    // expired.
    if (account.CanStart(now)) {
      const Charge charge = account.waiting_writes.front().charge;
      // Stop if this write would exceed the total cost limit. If cheaper writes were allowed to go
      // first, this write could starve.
      if (cost_in_flight_ + charge.cost > kMaxTotalCostInFlight) break;
      cost_in_flight_ += charge.cost;
      account.cost_in_flight += charge.cost;
      queue_slots_.Release(charge.client);
      ready.push_back(std::move(account.waiting_writes.front()));
      account.waiting_writes.pop_front();
    }
    next_account_ = nullptr;
    account.scheduled = false;
    Schedule(account, now);
  }
  return ready;
}

std::vector<WriteQueue::Write> WriteQueue::Poll(MonotonicTime now) {
  std::vector<Write> expired;
  for (auto& [client, account] : accounts_) {
    for (auto write = account.waiting_writes.begin(); write != account.waiting_writes.end();) {
      if (write->deadline > now) {
        ++write;
        continue;
      }
      queue_slots_.Release(client);
      expired.push_back(std::move(*write));
      write = account.waiting_writes.erase(write);
    }
    Schedule(account, now);
  }
  std::erase_if(accounts_, [now](const auto& entry) { return entry.second.IsIdle(now); });
  return expired;
}

void WriteQueue::Finish(const Charge& charge, absl::Duration apply_time, MonotonicTime now) {
  const auto entry = accounts_.find(charge.client);
  SYNOD_CHECK(entry != accounts_.end()) << "Finish() called for a write that was not started";
  Account& account = entry->second;
  cost_in_flight_ -= charge.cost;
  account.cost_in_flight -= charge.cost;
  const absl::Duration pause = kPauseFactor * (apply_time - kMaxExpectedApplyTime);
  if (pause > absl::ZeroDuration()) {
    account.paused_until =
        std::min(std::max(account.paused_until, now) + pause, now + kMaxClientPause);
  }
  Schedule(account, now);
  if (account.IsIdle(now)) accounts_.erase(entry);
}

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
    const MonotonicTime now = backend_->Now();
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
  const MonotonicTime start = backend_->Now();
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
  MonotonicTime next_expiry_scan = MonotonicTime::InfinitePast();
  for (;;) {
    std::vector<WriteQueue::Write> expired;
    std::vector<WriteQueue::Write> ready;
    {
      absl::MutexLock lock(&mutex_);
      if (stopping_) return;
      const MonotonicTime now = backend_->Now();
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
