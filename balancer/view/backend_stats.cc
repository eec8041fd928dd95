#include "balancer/view/backend_stats.h"

#include <algorithm>
#include <utility>

namespace synod::balancer {

namespace {

constexpr int kStartTimeSumBits = 48;

// Returns one call's contribution to MethodClassStats::awaiting_response, which holds the number of
// waiting calls in its high 16 bits and the sum of their start times (in ms) in its low 48 bits.
// The sum of the start times may overflow into the count. Such an error is only temporary, because
// each call subtracts exactly the value that it added.
uint64_t PackWaitingCall(MonotonicTime start_time) {
  return (uint64_t{1} << kStartTimeSumBits) +
         static_cast<uint64_t>(absl::ToInt64Milliseconds(start_time.SinceOrigin()));
}

// Sets `value` to 0. All workers share the variable, and it is usually 0 already. Skipping the
// write in that case avoids cache-line contention.
template <class Number>
void ClearIfNonzero(std::atomic<Number>& value) {
  if (value.load(std::memory_order_relaxed) != 0) value.store(0, std::memory_order_relaxed);
}

}  // namespace

absl::Duration MethodClassStats::MeanWait(MonotonicTime now) const {
  const uint64_t value = awaiting_response.Sum();
  const uint64_t count = value >> kStartTimeSumBits;
  if (count == 0) return absl::ZeroDuration();
  const uint64_t mean_start_ms = (value & ((uint64_t{1} << kStartTimeSumBits) - 1)) / count;
  // Start times are rounded down by up to 1 ms. Add 1 ms so that the rounding does not make healthy
  // calls appear slow.
  const absl::Duration age = now.SinceOrigin() - absl::Milliseconds(mean_start_ms + 1);
  return std::clamp(age, absl::ZeroDuration(), kMaxMeanWait);
}

uint32_t BackendStats::in_flight() const {
  uint32_t total = 0;
  for (const MethodClassStats& stats : by_class) total += stats.in_flight.Sum();
  return total;
}

ActiveCall::ActiveCall(std::shared_ptr<BackendStats> stats, MethodClass method_class)
    : stats_(std::move(stats)), method_class_(method_class) {
  stats_->calls_total.Add(1);
  stats_->ForClass(method_class_).in_flight.Add(1);
}

ActiveCall::ActiveCall(std::shared_ptr<BackendStats> stats, MethodClass method_class,
                       MonotonicTime now)
    : ActiveCall(std::move(stats), method_class) {
  StartLatencyTimer(now);
}

ActiveCall::ActiveCall(ActiveCall&& other) noexcept {
  *this = std::move(other);
}

ActiveCall& ActiveCall::operator=(ActiveCall&& other) noexcept {
  if (this == &other) return *this;
  Finish(CallResult::kCancelled, last_event_time_);
  stats_ = std::exchange(other.stats_, nullptr);
  method_class_ = other.method_class_;
  timer_running_ = other.timer_running_;
  start_time_ = other.start_time_;
  last_event_time_ = other.last_event_time_;
  return *this;
}

ActiveCall::~ActiveCall() {
  Finish(CallResult::kCancelled, last_event_time_);
}

void ActiveCall::StartLatencyTimer(MonotonicTime now) {
  if (!stats_) return;
  timer_running_ = true;
  start_time_ = last_event_time_ = now;
  stats_->ForClass(method_class_).awaiting_response.Add(PackWaitingCall(start_time_));
}

void ActiveCall::OnResponseStarted(MonotonicTime now) {
  last_event_time_ = now;
  if (!stats_) return;
  ClearIfNonzero(stats_->unresponsive_since_ms);
  if (!timer_running_) return;
  StopLatencyTimer();
  stats_->ForClass(method_class_).latency.Observe(now - start_time_, now);
}

void ActiveCall::Finish(CallResult result, MonotonicTime now) {
  if (!stats_) return;
  MethodClassStats& class_stats = stats_->ForClass(method_class_);
  const absl::Duration elapsed = timer_running_ ? now - start_time_ : absl::ZeroDuration();
  switch (result) {
    case CallResult::kCompleted:
      if (timer_running_) class_stats.latency.Observe(elapsed, now);
      ClearIfNonzero(stats_->consecutive_failures);
      break;
    case CallResult::kClientError:
      break;
    case CallResult::kFailed:
      class_stats.latency.ObserveFailure(elapsed, now);
      stats_->failures_total.fetch_add(1, std::memory_order_relaxed);
      stats_->consecutive_failures.fetch_add(1, std::memory_order_relaxed);
      break;
    case CallResult::kCancelled:  // By the balancer, or because of a cluster-wide problem.
    case CallResult::kClientCancelled:
    case CallResult::kDeadlineExceeded:
      if (timer_running_) class_stats.latency.ObserveAtLeast(elapsed, now);
      break;
  }
  if (result == CallResult::kDeadlineExceeded) {
    if (elapsed >= BackendStats::kMinCountedTimeout) RecordTimeout(now);
  } else if (result != CallResult::kClientCancelled) {
    ClearIfNonzero(stats_->unresponsive_since_ms);
  }
  if (timer_running_) StopLatencyTimer();
  class_stats.in_flight.Subtract(1);
  stats_.reset();
}

// Only timeouts of reads and writes are recorded. Streams may be idle for a long time, and
// member-specific calls such as Defragment may be slow even on a healthy backend.
void ActiveCall::RecordTimeout(MonotonicTime now) {
  if (method_class_ != MethodClass::kRead && method_class_ != MethodClass::kWrite) return;
  const int64_t start_ms =
      std::max<int64_t>(1, absl::ToInt64Milliseconds(start_time_.SinceOrigin()));
  int64_t since_ms = 0;
  if (stats_->unresponsive_since_ms.compare_exchange_strong(since_ms, start_ms))
    since_ms = start_ms;
  if (now.SinceOrigin() - absl::Milliseconds(since_ms) < BackendStats::kUnresponsiveThreshold)
    return;
  stats_->consecutive_failures.fetch_add(1, std::memory_order_relaxed);
}

void ActiveCall::StopLatencyTimer() {
  timer_running_ = false;
  stats_->ForClass(method_class_).awaiting_response.Subtract(PackWaitingCall(start_time_));
}

}  // namespace synod::balancer
