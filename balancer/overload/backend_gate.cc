#include "balancer/overload/backend_gate.h"

#include <algorithm>
#include <bit>
#include <climits>
#include <cmath>

namespace synod::balancer {
namespace {

// Without a limit, at most one batch of calls is sampled in each interval.
constexpr int kSampleBatchSize = 16;
constexpr int64_t kSampleIntervalMs = 20;

double SecondsOf(MonotonicTime time) {
  return absl::ToDoubleSeconds(time.SinceOrigin());
}

double TimeoutOf(const BackendGate::Call& call) {
  const bool has_deadline = call.timeout != absl::InfiniteDuration();
  return absl::ToDoubleSeconds(has_deadline ? call.timeout : BackendGate::kImpliedTimeout);
}

}  // namespace

BackendGate::Admission BackendGate::Enter(Ticket& ticket, const Call& call, MonotonicTime now) {
  const absl::MutexLock lock(&mutex_);
  ticket.concurrency_ = 0;
  if (queue_.size() == 0 && HasRoom()) {
    Admit(ticket);
    Advance();
    return {};
  }
  if (!estimator_.limit()) return Hold(ticket, call, SecondsOf(now));

  // A call at the front of the queue belongs to a client that uses less than its share, and gets
  // the benefit of the doubt. Any call may wait briefly, or else a method whose latency is
  // overestimated would never be sent again, and the estimate would never be corrected.
  const size_t calls_ahead = queue_.CountTurns(ticket.client) - 1;
  const double time_needed = estimator_.TimeNeeded(call.method, calls_ahead == 0 ? 1 : 4);
  const double timeout = TimeoutOf(call);
  const double brief_wait = timeout > estimator_.UnloadedLatency(call.method) ? timeout / 8 : 0;
  const double max_wait =
      std::max(timeout - time_needed, brief_wait) - absl::ToDoubleSeconds(call.elapsed);

  // A burst may use all of that time. If the overload lasts, a long queue only delays every call.
  // The margin then makes most rejections immediate, instead of letting calls expire in the queue.
  // Until then, it favors the call, because one rejection would cut the whole burst short.
  const bool is_shedding = estimator_.IsShedding(SecondsOf(now));
  const double interval = estimator_.CompletionInterval();
  const double wait = (is_shedding ? 1.2 : 0.9) * interval * static_cast<double>(calls_ahead);
  const bool is_too_long =
      is_shedding && wait > std::max(2 * estimator_.TimeNeeded(call.method, 0), timeout / 8);
  if (wait >= max_wait || is_too_long) {
    estimator_.OnRejection(SecondsOf(now));
    const double time_to_drain = interval * static_cast<double>(queue_.size() + 1);
    return {Admission::Kind::kRejected, absl::Seconds(time_to_drain)};
  }
  return Enqueue(ticket, max_wait);
}

BackendGate::Admission BackendGate::Hold(Ticket& ticket, const Call& call, double now) {
  const double time_left = absl::ToDoubleSeconds(call.timeout - call.elapsed + call.queued);
  const double queued = absl::ToDoubleSeconds(call.queued);
  const double max_hold =
      std::isinf(time_left) ? 0 : estimator_.MaxHold(call.method, time_left, now - queued);
  const double remaining = max_hold - queued;
  if (remaining > 0) return Enqueue(ticket, remaining);

  // The backend has shown no queue, so it gets the call.
  if (max_hold > 0) estimator_.OnHoldExpired(max_hold, demand(), now);
  Admit(ticket);
  Advance();
  return {};
}

BackendGate::Admission BackendGate::Enqueue(Ticket& ticket, double max_wait) {
  ticket.position_ = queue_.Push(ticket.client, &ticket);
  Advance();
  return {Admission::Kind::kQueued, absl::Seconds(max_wait)};
}

void BackendGate::LeaveQueue(Ticket& ticket) {
  const absl::MutexLock lock(&mutex_);
  if (ticket.concurrency_ == 0) {
    queue_.Erase(ticket.client, ticket.position_);
  } else {
    in_flight_.Subtract(1);
  }
  Advance();
}

void BackendGate::Leave() {
  in_flight_.Subtract(1);
  // A queue that appears at this moment can leave the slot unused, but only until Update().
  if (!is_queueing()) return;
  const absl::MutexLock lock(&mutex_);
  estimator_.OnUnmeasuredCall();
  Advance();
}

BackendGate::Result BackendGate::Finish(const Ticket& ticket, const Call& call, Result result,
                                        MonotonicTime now) {
  constexpr double kMinLatency = 1e-5;  // The clock of an event loop may not have advanced.
  const absl::MutexLock lock(&mutex_);
  estimator_.Record({.method = call.method,
                     .concurrency = ticket.concurrency_,
                     .latency = std::max(kMinLatency, absl::ToDoubleSeconds(call.elapsed)),
                     .timeout = TimeoutOf(call),
                     .timed_out = result == Result::kTimedOut,
                     .is_probe = ticket.is_probe_},
                    demand(), SecondsOf(now));
  in_flight_.Subtract(1);
  ordinary_methods_[call.method] = estimator_.IsOrdinaryWork(call.method);
  if (sample_count_++ % kSampleBatchSize == 0)
    batch_start_ms_ = absl::ToInt64Milliseconds(now.SinceOrigin());
  if (sample_count_ == kSampleBatchSize) {
    sample_count_ = 0;
    next_sample_ms_ = batch_start_ms_ + kSampleIntervalMs;
  }
  Advance();
  const bool is_overload =
      result == Result::kTimedOut && estimator_.IsSaturated(call.method, ticket.concurrency_);
  return is_overload ? Result::kOverload : result;
}

void BackendGate::Update(int fixed_limit, MonotonicTime now) {
  const absl::MutexLock lock(&mutex_);
  estimator_.set_fixed_limit(fixed_limit);
  has_fixed_limit_ = fixed_limit > 0;
  if (queue_.size() == 0) estimator_.Expire(SecondsOf(now));
  Advance();
}

void BackendGate::StartLike(const BackendGate& other, MonotonicTime now) {
  absl::ReleasableMutexLock other_lock(&other.mutex_);
  const ConcurrencyLimit estimator = other.estimator_;
  other_lock.Release();
  const absl::MutexLock lock(&mutex_);
  estimator_.StartLike(estimator, SecondsOf(now));
  Advance();
}

void BackendGate::Admit(Ticket& ticket) {
  Count(ticket, in_flight());
  ticket.is_probe_ = estimator_.OnAdmission();
}

bool BackendGate::HasRoom() const {
  return in_flight() < estimator_.limit().value_or(estimator_.window());
}

void BackendGate::Advance() {
  while (queue_.size() > 0 && HasRoom()) {
    Ticket& ticket = *queue_.Pop();
    Admit(ticket);
    ticket.on_admitted();
  }

  const int limit = estimator_.limit().value_or(0);
  // Rounding down keeps the value steady. A call above it is checked again under the lock.
  const int window =
      limit > 0 ? INT_MIN
                : static_cast<int>(std::bit_floor(static_cast<unsigned>(estimator_.window())));
  uint32_t backlog = 0;
  if (limit > 0 && !HasRoom()) {
    constexpr double kUnknownInterval = 0.1;
    const double interval =
        estimator_.has_samples() ? estimator_.CompletionInterval() : kUnknownInterval;
    const double turns = demand().total() - limit + 1;
    backlog = static_cast<uint32_t>(std::clamp(turns * interval * 1e6, 1., 1e9));
  }
  // Every worker reads these fields for each call, so they are written only if they change.
  if (limit_ != limit) limit_ = limit;
  if (window_ != window) window_ = window;
  if (const bool is_queueing = limit > 0 || queue_.size() > 0; is_queueing_ != is_queueing)
    is_queueing_ = is_queueing;
  if (backlog_ != backlog) backlog_ = backlog;
}

}  // namespace synod::balancer
