#include "balancer/view/backend_stats.h"

#include <algorithm>
#include <utility>

namespace synod::balancer {

namespace {

constexpr int kSumBits = 48;

// Returns one call's contribution to ClassStats::waiting. Subtraction exactly undoes addition even
// if the sum overflows, so any error disappears when the calls finish.
uint64_t WaitingWord(absl::Duration started) {
  return (uint64_t{1} << kSumBits) + static_cast<uint64_t>(absl::ToInt64Milliseconds(started));
}

// Loads first to avoid contention, because all workers share the word and it rarely changes.
template <class Number>
void Clear(std::atomic<Number>& word) {
  if (word.load(std::memory_order_relaxed) != 0) word.store(0, std::memory_order_relaxed);
}

}  // namespace

absl::Duration ClassStats::MeanWait(absl::Duration now) const {
  const uint64_t word = waiting.Sum();
  const uint64_t count = word >> kSumBits;
  if (count == 0) return absl::ZeroDuration();
  const uint64_t mean_start_ms = (word & ((uint64_t{1} << kSumBits) - 1)) / count;
  // Start times are rounded down by up to 1 ms. Compensate so that healthy calls do not appear
  // slow.
  const absl::Duration age = now - absl::Milliseconds(mean_start_ms + 1);
  return std::clamp(age, absl::ZeroDuration(), kMaxMeanWait);
}

uint32_t BackendStats::in_flight() const {
  uint32_t total = 0;
  for (const ClassStats& stats : by_class) total += stats.in_flight.Sum();
  return total;
}

ActiveCall::ActiveCall(std::shared_ptr<BackendStats> stats, MethodClass method_class)
    : stats_(std::move(stats)), method_class_(method_class) {
  stats_->calls_total.Add(1);
  stats_->of(method_class_).in_flight.Add(1);
}

ActiveCall::ActiveCall(std::shared_ptr<BackendStats> stats, MethodClass method_class,
                       absl::Duration now)
    : ActiveCall(std::move(stats), method_class) {
  StartWaiting(now);
}

ActiveCall::ActiveCall(ActiveCall&& other) noexcept {
  *this = std::move(other);
}

ActiveCall& ActiveCall::operator=(ActiveCall&& other) noexcept {
  if (this == &other) return *this;
  Finish(CallResult::kCancelled, latest_);
  stats_ = std::exchange(other.stats_, nullptr);
  method_class_ = other.method_class_;
  waiting_ = other.waiting_;
  started_ = other.started_;
  latest_ = other.latest_;
  return *this;
}

ActiveCall::~ActiveCall() {
  Finish(CallResult::kCancelled, latest_);
}

void ActiveCall::StartWaiting(absl::Duration now) {
  if (!stats_) return;
  waiting_ = true;
  started_ = latest_ = now;
  stats_->of(method_class_).waiting.Add(WaitingWord(started_));
}

void ActiveCall::ResponseStarted(absl::Duration now) {
  latest_ = now;
  if (!stats_) return;
  Clear(stats_->unresponsive_since_ms);
  if (!waiting_) return;
  StopWaiting();
  stats_->of(method_class_).latency.Observe(now - started_, now);
}

void ActiveCall::Finish(CallResult result, absl::Duration now) {
  if (!stats_) return;
  ClassStats& counts = stats_->of(method_class_);
  const absl::Duration elapsed = waiting_ ? now - started_ : absl::ZeroDuration();
  switch (result) {
    case CallResult::kCompleted:
      if (waiting_) counts.latency.Observe(elapsed, now);
      Clear(stats_->consecutive_failures);
      break;
    case CallResult::kClientError:
      break;
    case CallResult::kFailed:
      counts.latency.ObserveFailure(elapsed, now);
      stats_->failures_total.fetch_add(1, std::memory_order_relaxed);
      stats_->consecutive_failures.fetch_add(1, std::memory_order_relaxed);
      break;
    case CallResult::kCancelled:
    case CallResult::kClientCancelled:
    case CallResult::kDeadlineExceeded:
      if (waiting_) counts.latency.ObserveAtLeast(elapsed, now);
      break;
  }
  if (result == CallResult::kDeadlineExceeded) {
    if (elapsed >= BackendStats::kMinTimeoutWait) RecordTimeout(now);
  } else if (result != CallResult::kClientCancelled) {
    Clear(stats_->unresponsive_since_ms);
  }
  if (waiting_) StopWaiting();
  counts.in_flight.Subtract(1);
  stats_.reset();
}

// Ignores streams, which may be idle for a long time, and member-specific calls, which may be slow.
void ActiveCall::RecordTimeout(absl::Duration now) {
  if (method_class_ != MethodClass::kRead && method_class_ != MethodClass::kWrite) return;
  const int64_t started = std::max<int64_t>(1, absl::ToInt64Milliseconds(started_));
  int64_t since = 0;
  if (stats_->unresponsive_since_ms.compare_exchange_strong(since, started)) since = started;
  if (now - absl::Milliseconds(since) < BackendStats::kUnresponsiveThreshold) return;
  stats_->consecutive_failures.fetch_add(1, std::memory_order_relaxed);
}

void ActiveCall::StopWaiting() {
  waiting_ = false;
  stats_->of(method_class_).waiting.Subtract(WaitingWord(started_));
}

}  // namespace synod::balancer
