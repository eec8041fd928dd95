#include "balancer/view/backend_stats.h"

#include <algorithm>
#include <cmath>
#include <utility>

#include "absl/hash/hash.h"

namespace synod::balancer {

namespace {

// The clock of an event loop may not advance during a call.
constexpr double kMinLatencySeconds = 1e-6;

// Sets `value` to 0. All workers share the variable, and it is usually 0 already. Skipping the
// write in that case avoids cache-line contention.
template <class Number>
void ClearIfNonzero(std::atomic<Number>& value) {
  if (value.load(std::memory_order_relaxed) != 0) value.store(0, std::memory_order_relaxed);
}

// Returns true if a call that was canceled after `elapsed`, or `seconds`, counts as a latency
// sample. That time is only a lower bound on the latency, so it may raise the mean but never lower
// it.
bool RaisesMeanLatency(const MethodClassStats& stats, absl::Duration elapsed, double seconds) {
  const double mean = stats.mean_latency_seconds;
  return mean > 0 ? seconds > mean : elapsed >= BackendStats::kMinCountedTimeout;
}

}  // namespace

uint32_t BackendStats::in_flight() const {
  uint32_t total = 0;
  for (const MethodClassStats& stats : by_class) total += stats.in_flight.Sum();
  return total;
}

ActiveCall::ActiveCall(std::shared_ptr<BackendStats> stats, MethodClass method_class,
                       MethodId method, absl::string_view hash_key)
    : stats_(std::move(stats)),
      method_class_(method_class),
      method_(method),
      concurrency_(stats_->Load(method_class) + 1) {
  if (!hash_key.empty()) key_hash_ = absl::HashOf(hash_key);
  stats_->calls_total.Add(1);
  stats_->ForClass(method_class_).in_flight.Add(1);
  stats_->samples.Update(method_, [this](MethodSamples& samples) {
    ++samples.started;
    samples.unary_in_flight += method_class_ != MethodClass::kStream;
  });
}

ActiveCall::ActiveCall(ActiveCall&& other) noexcept {
  *this = std::move(other);
}

ActiveCall& ActiveCall::operator=(ActiveCall&& other) noexcept {
  if (this == &other) return *this;
  if (!is_finished()) Finish(CallResult::kCancelled, start_time_.value_or(MonotonicTime()));
  stats_ = std::exchange(other.stats_, nullptr);
  method_class_ = other.method_class_;
  method_ = other.method_;
  concurrency_ = other.concurrency_;
  key_hash_ = other.key_hash_;
  start_time_ = other.start_time_;
  response_time_ = other.response_time_;
  return *this;
}

ActiveCall::~ActiveCall() {
  if (!is_finished()) Finish(CallResult::kCancelled, start_time_.value_or(MonotonicTime()));
}

void ActiveCall::StartLatencyTimer(MonotonicTime now) {
  start_time_ = now;
}

void ActiveCall::OnResponseStarted(MonotonicTime now) {
  if (!stats_ || response_time_) return;
  response_time_ = now;
  ClearIfNonzero(stats_->unresponsive_since_ms);
}

void ActiveCall::Finish(CallResult result, MonotonicTime now) {
  using enum CallResult;
  if (!stats_) return;
  if (result == kFailed || result == kServerError) {
    ++stats_->failures_total;
    if (!IsNewFailure()) result = kCancelled;
  }

  MethodClassStats& class_stats = stats_->ForClass(method_class_);
  const absl::Duration elapsed =
      start_time_ ? response_time_.value_or(now) - *start_time_ : absl::ZeroDuration();
  const double seconds =
      std::max(kMinLatencySeconds, static_cast<double>(absl::ToInt64Nanoseconds(elapsed)) / 1e9);
  const bool is_error = result == kFailed || result == kServerError;
  const bool is_response = is_error || result == kCompleted || result == kClientError;
  const bool is_timed =
      is_response ? result == kCompleted : RaisesMeanLatency(class_stats, elapsed, seconds);
  stats_->samples.Update(method_, [&](MethodSamples& samples) {
    ++samples.finished;
    samples.unary_in_flight -= method_class_ != MethodClass::kStream;
    samples.responses += is_response;
    samples.successes += result == kCompleted;
    samples.errors += is_error;
    if (start_time_ && is_timed)
      samples.latency.Add({1, seconds, std::sqrt(seconds), static_cast<double>(concurrency_)});
  });
  if (is_error) ++stats_->unscored_errors;
  RecordHealth(result, elapsed, now);
  class_stats.in_flight.Subtract(1);
  stats_.reset();
}

inline void ActiveCall::RecordHealth(CallResult result, absl::Duration elapsed, MonotonicTime now) {
  using enum CallResult;
  if (result == kFailed) ++stats_->consecutive_failures;
  if (result == kCompleted) {
    ClearIfNonzero(stats_->consecutive_failures);
    const int64_t second = absl::ToInt64Seconds(now.SinceOrigin());
    std::atomic<int64_t>& last_success = stats_->ForClass(method_class_).last_success_second;
    if (last_success < second) last_success = second;
  }
  if (result == kDeadlineExceeded) {
    if (!response_time_ && elapsed >= BackendStats::kMinCountedTimeout) RecordTimeout(now);
  } else if (result != kClientCancelled) {
    ClearIfNonzero(stats_->unresponsive_since_ms);
  }
}

// Only timeouts of reads and writes are recorded. Streams may be idle for a long time, and
// member-specific calls such as Defragment may be slow even on a healthy backend.
void ActiveCall::RecordTimeout(MonotonicTime now) {
  if (method_class_ != MethodClass::kRead && method_class_ != MethodClass::kWrite) return;
  const int64_t start_ms =
      std::max<int64_t>(1, absl::ToInt64Milliseconds(start_time_->SinceOrigin()));
  int64_t since_ms = 0;
  if (stats_->unresponsive_since_ms.compare_exchange_strong(since_ms, start_ms))
    since_ms = start_ms;
  if (now.SinceOrigin() - absl::Milliseconds(since_ms) < BackendStats::kUnresponsiveThreshold)
    return;
  if (IsNewFailure()) stats_->consecutive_failures.fetch_add(1, std::memory_order_relaxed);
}

bool ActiveCall::IsNewFailure() {
  return !key_hash_ || stats_->failed_keys.Add(*key_hash_);
}

}  // namespace synod::balancer
