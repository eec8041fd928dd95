#include "services/api/scheduling/write_scheduler.h"

#include <algorithm>
#include <memory>
#include <variant>

#include "services/store/kv/metadata_reads.h"
#include "services/store/kv/read/compares.h"

namespace synod::api {
namespace {

// The minimum reservations. They limit a window to 1,600 operations or 4 MB.
constexpr double kMinNanosecondsPerOperation = 10'000;
constexpr double kNanosecondsPerByte = 4;
// Competing writes also wait behind these bytes on the peer links and in the log.
constexpr double kContendedNanosecondsPerByte = 16;
constexpr double kMeasurementDecay = 15.0 / 16;  // Per applied write.

// A transaction may compare as many keys as its reserved time is good for. That is a whole window
// if no other write is in flight.
constexpr int64_t kNanosecondsPerAllowedKey = 500;
constexpr int64_t kRangeCompareOperations = 7;  // Covers kv::OperationCosts::range.
constexpr int kAllowanceGrowthFactor = 4;

// The budget of a command cannot count deleted keys, because replicas collect them at different
// times. The proposer counts them instead.
constexpr int64_t kDeadKeysPerOperation = 64;
constexpr int64_t kMaxBoundedDeadKeys = 100'000;

// Under contention, a write extends its client's pause by this multiple of its time in the applier.
constexpr int kPauseFactor = 3;
constexpr absl::Duration kMaxBurstCredit = absl::Milliseconds(48);  // The pause for one window.
// Contention is assumed to last this long after the last write of a competing client.
constexpr absl::Duration kContentionMemory = absl::Seconds(1);
// A process or disk stall can make one write look very slow, which must not lock its client out.
constexpr absl::Duration kMaxClientPause = absl::Seconds(3);
constexpr int kMaxChargeFactor = 64;  // Relative to the reserved time.
constexpr absl::Duration kIdleAccountLifetime = absl::Seconds(1);

constexpr absl::Duration kWritePollInterval = absl::Milliseconds(10);

// After a write times out, it continues to count as in flight for at most this long.
constexpr absl::Duration kMaxInFlightTimeAfterDeadline = absl::Seconds(3);

uint32_t AllowanceFor(absl::Duration time) {
  return static_cast<uint32_t>(absl::ToInt64Nanoseconds(time) / kNanosecondsPerAllowedKey);
}

// Counts the operations and bytes of a request. A type without an overload is one operation.
struct RequestSize {
  void operator()(const kv::PutRequest& put) { Add(put.key.size() + put.value.size()); }
  void operator()(const kv::DeleteRangeRequest& range) { AddRange(range, range.prev_kv); }
  void operator()(const kv::RangeRequest& range) {
    AddRange(range, /*is_read=*/true, range.revision > 0);
  }
  void operator()(const kv::TxnRequest& txn) {
    Add(0);
    const int64_t other_dead_keys = dead_keys;
    for (size_t i = 0; i < txn.compare.size(); ++i) {
      const kv::Compare& compare = txn.compare[i];
      AddRange(compare, /*is_read=*/i == 0 || !kv::SharesScan(txn.compare[i - 1], compare));
      bytes += compare.value.size();
      if (!compare.range_end.empty()) operations += kRangeCompareOperations;
    }
    compared_dead_keys += dead_keys - other_dead_keys;
    for (const kv::Operation& operation : txn.success) std::visit(*this, operation);
    for (const kv::Operation& operation : txn.failure) std::visit(*this, operation);
  }
  void operator()(const kv::StandbyRequest& request) {
    Add(0);
    for (const kv::MirroredChange& change : request.changes) (*this)(change.put);
  }
  void operator()(const kv::BalancerRecordsRequest& request) {
    for (const kv::BalancerRecord& record : request.records) Add(record.value.size());
  }
  void operator()(const auto&) { Add(0); }

  void Add(size_t operation_bytes) {
    ++operations;
    bytes += operation_bytes;
  }
  void AddRange(const auto& range, bool is_read, bool is_historical = false) {
    Add(range.key.size() + range.range_end.size());
    if (!is_read || range.range_end.empty()) return;
    if (view == nullptr) view = backend.View();
    dead_keys += kv::DeadKeysIn(*view, {range.key, range.range_end}, is_historical);
  }

  const cluster::Backend& backend;
  std::shared_ptr<const kv::ReadView> view{};  // Null unless the request reads a range.
  int64_t operations = 0;
  size_t bytes = 0;
  int64_t dead_keys = 0;
  int64_t compared_dead_keys = 0;  // Included in `dead_keys`.
};

}  // namespace

void WriteQueue::Write::RaiseAllowance() {
  cost = allowance == AllowanceFor(kWindow) ? Cost::kLongScan : Cost::kWholeWindow;
}

bool WriteQueue::TryStart(Write& write, MonotonicTime now) {
  if (reserved_time_ >= kTotalWindow || !run_queue_.empty()) return false;
  if (write.cost == Cost::kLongScan && (now < next_scan_time_ || !scan_run_queue_.empty()))
    return false;
  Account& account = AccountOf(write);
  if (!account.waiters.empty() || !account.HasRoom(now)) return false;
  Start(account, write, now);
  return true;
}

void WriteQueue::Start(Account& account, Write& write, MonotonicTime now) {
  const double per_byte =
      now < contended_until_ ? kContendedNanosecondsPerByte : kNanosecondsPerByte;
  const double measured = account.recent_nanoseconds / std::max(account.recent_operations, 1.0);
  const double nanoseconds = std::max(
      std::max(measured, kMinNanosecondsPerOperation) * static_cast<double>(write.operations),
      per_byte * static_cast<double>(write.bytes));
  write.reserved_time =
      write.cost != Cost::kEstimated
          ? kWindow
          : std::min(absl::Nanoseconds(static_cast<int64_t>(nanoseconds)), kWindow);
  write.allowance =
      AllowanceFor(reserved_time_ == absl::ZeroDuration() ? kWindow : write.reserved_time);
  account.reserved_time += write.reserved_time;
  reserved_time_ += write.reserved_time;
  if (write.cost == Cost::kLongScan) next_scan_time_ = MonotonicTime::InfiniteFuture();
}

bool WriteQueue::Add(Waiter waiter, MonotonicTime now) {
  if (!queue_slots_.Acquire(waiter.write.client)) return false;
  Account& account = AccountOf(waiter.write);
  account.waiters.push_back(std::move(waiter));
  Schedule(account, now);
  return true;
}

void WriteQueue::Schedule(Account& account, MonotonicTime now) {
  if (account.is_scheduled || account.waiters.empty() || !account.HasRoom(now)) return;
  account.is_scheduled = true;
  const Write& next = account.waiters.front().write;
  (next.cost == Cost::kLongScan ? scan_run_queue_ : run_queue_).Push(next.client, &account);
}

WriteQueue::Account* WriteQueue::PopNextAccount(MonotonicTime now) {
  if (reserved_time_ >= kTotalWindow) return nullptr;
  if (now >= next_scan_time_ && !scan_run_queue_.empty()) return scan_run_queue_.Pop();
  return run_queue_.empty() ? nullptr : run_queue_.Pop();
}

std::vector<WriteQueue::Waiter> WriteQueue::TakeReady(MonotonicTime now) {
  std::vector<Waiter> ready;
  while (Account* const next = PopNextAccount(now)) {
    Account& account = *next;
    account.is_scheduled = false;
    // The waiters may have expired, or the client may have been paused.
    if (account.waiters.empty() || !account.HasRoom(now)) continue;
    Write& write = ready.emplace_back(std::move(account.waiters.front())).write;
    account.waiters.pop_front();
    queue_slots_.Release(write.client);
    Start(account, write, now);
    Schedule(account, now);
  }
  return ready;
}

void WriteQueue::Finish(const Write& write, const kv::Result& result, MonotonicTime now) {
  Account& account = AccountOf(write);
  account.reserved_time -= write.reserved_time;
  reserved_time_ -= write.reserved_time;
  if (write.cost == Cost::kLongScan) next_scan_time_ = now;
  account.paused_until = std::max(account.paused_until, now - kMaxBurstCredit);
  if (result.apply_time > absl::ZeroDuration()) {
    const std::pair writers(write.client.groups().back(), result.remote_commands);
    if (last_writers_ && *last_writers_ != writers) contended_until_ = now + kContentionMemory;
    last_writers_ = writers;
    if (now < contended_until_) {
      const int64_t charge =
          std::min(absl::ToInt64Nanoseconds(result.apply_time),
                   kMaxChargeFactor * absl::ToInt64Nanoseconds(write.reserved_time));
      account.paused_until = std::min(
          account.paused_until + absl::Nanoseconds(kPauseFactor * charge), now + kMaxClientPause);
      if (write.cost == Cost::kLongScan)
        next_scan_time_ = now + (absl::Nanoseconds(kPauseFactor * charge) - kMaxBurstCredit);
    }
    const absl::Duration needed_time = result.error == kv::Error::kAllowanceExceeded
                                           ? kAllowanceGrowthFactor * write.reserved_time
                                           : result.apply_time;
    account.recent_nanoseconds = account.recent_nanoseconds * kMeasurementDecay +
                                 static_cast<double>(absl::ToInt64Nanoseconds(needed_time));
    account.recent_operations =
        account.recent_operations * kMeasurementDecay + static_cast<double>(write.operations);
  }
  Schedule(account, now);
}

std::vector<WriteQueue::Waiter> WriteQueue::Poll(MonotonicTime now) {
  std::vector<Waiter> expired;
  for (auto next = accounts_.begin(); next != accounts_.end();) {
    const auto entry = next++;
    Account& account = entry->second;
    account.waiters.remove_if([&](const Waiter& waiter) {
      if (waiter.deadline > now) return false;
      queue_slots_.Release(expired.emplace_back(waiter).write.client);
      return true;
    });
    Schedule(account, now);
    const bool is_idle = !account.is_scheduled && account.waiters.empty() &&
                         account.reserved_time == absl::ZeroDuration();
    if (is_idle && account.paused_until + kIdleAccountLifetime <= now) accounts_.erase(entry);
  }
  return expired;
}

WriteScheduler::WriteScheduler(cluster::Backend* backend, size_t max_waiters)
    : backend_(backend), queue_(max_waiters) {
  worker_.Start([this] { return RunOnce(); });
}

WriteScheduler::~WriteScheduler() {
  lifetime_.End();
}

WriteQueue::Write WriteScheduler::Describe(const kv::Request& request) const {
  RequestSize size{*backend_};
  std::visit(size, request);
  const auto* revocation = std::get_if<kv::LeaseRevokeRequest>(&request);
  const bool is_large_revocation = revocation != nullptr && revocation->allow_large;
  WriteQueue::Cost cost = WriteQueue::Cost::kEstimated;
  // Every auth change rewrites all users and roles.
  if (std::holds_alternative<kv::AuthRequest>(request) || is_large_revocation)
    cost = WriteQueue::Cost::kUnbounded;
  if (size.dead_keys > kMaxBoundedDeadKeys) cost = WriteQueue::Cost::kLongScan;
  return {.operations = size.operations + size.dead_keys / kDeadKeysPerOperation,
          .bytes = size.bytes,
          .cost = cost,
          .compared_dead_keys = size.compared_dead_keys};
}

bool WriteScheduler::TryStart(WriteQueue::Write& write) {
  absl::MutexLock lock(&mutex_);
  return queue_.TryStart(write, backend_->Now());
}

bool WriteScheduler::Add(WriteQueue::Waiter waiter) {
  absl::MutexLock lock(&mutex_);
  worker_.Wake();
  return queue_.Add(std::move(waiter), backend_->Now());
}

void WriteScheduler::Finish(const WriteQueue::Write& write, const group::ProposeOutcome& outcome) {
  if (outcome.failure != group::Failure::kTimeout) return Release(write, outcome.result);
  const MonotonicTime start = backend_->Now();
  auto done = [this, alive = lifetime_.token(), write, start](group::Failure failure) {
    alive.RunIfAlive([&] {
      kv::Result result;
      // Any other failure means that the wait was for a quorum, not for the applier.
      if (failure == group::Failure::kNone || failure == group::Failure::kTimeoutNotApplied)
        result.apply_time = backend_->Now() - start;
      // The wait was shared with the other writes of the window.
      result.apply_time *= absl::FDivDuration(write.reserved_time, WriteQueue::kWindow);
      Release(write, result);
    });
  };
  backend_->AwaitReadable(start + kMaxInFlightTimeAfterDeadline, std::move(done));
}

// The next write is started by the scheduler's thread rather than here. A write can fail
// synchronously and call Finish(), so starting the next write here could recurse through the entire
// queue.
void WriteScheduler::Release(const WriteQueue::Write& write, const kv::Result& result) {
  absl::MutexLock lock(&mutex_);
  queue_.Finish(write, result, backend_->Now());
  if (queue_.has_waiters()) worker_.Wake();
}

absl::Duration WriteScheduler::RunOnce() {
  absl::ReleasableMutexLock lock(&mutex_);
  const MonotonicTime now = backend_->Now();
  std::vector<WriteQueue::Waiter> expired;
  if (now >= next_poll_time_) {
    expired = queue_.Poll(now);
    next_poll_time_ = now + kWritePollInterval;
  }
  const std::vector<WriteQueue::Waiter> ready = queue_.TakeReady(now);
  if (expired.empty() && ready.empty())
    return queue_.has_waiters() ? kWritePollInterval : kIdleAccountLifetime;
  lock.Release();  // A waiter may call Finish(), which takes the lock.
  for (const WriteQueue::Waiter& waiter : expired) waiter.done(std::nullopt);
  for (const WriteQueue::Waiter& waiter : ready) waiter.done(waiter.write);
  return absl::ZeroDuration();
}

}  // namespace synod::api
