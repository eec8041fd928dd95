#include "balancer/overload/backend_gate.h"

#include <algorithm>
#include <cmath>
#include <utility>

#include "common/base/check.h"

namespace synod::balancer {
namespace {

using Phase = ConcurrencyLimit::Phase;

constexpr int kLatencyWindow = 8;  // In calls.

// A queued call keeps this many deviations of the latency in reserve. The call at the front of the
// queue belongs to a client that uses less than its share, and gets the benefit of the doubt.
constexpr double kReservedDeviations = 3;
constexpr double kReservedDeviationsAtFront = 1;

// Any call may wait for this share of its timeout. Otherwise, a method whose latency is
// overestimated would never be sent again, and the estimate would never be corrected.
constexpr double kBriefWait = 0.125;
// While the latency is unknown, a call may wait for this share of its timeout.
constexpr double kLongWait = 0.875;

// The overload counts as lasting for this long after a rejection.
constexpr absl::Duration kSheddingTime = absl::Seconds(1);

// After this many misses in a row, a rejection blames the backend's silence instead of the load.
constexpr int kMissesOfUnresponsiveBackend = 3;

// Every worker reads the atomic fields for each call, so they are written only if they change.
template <class T>
void Publish(std::atomic<T>& field, T value) {
  if (field.load(std::memory_order_relaxed) != value) field.store(value, std::memory_order_relaxed);
}

}  // namespace

void BackendGate::Latency::Add(absl::Duration sample) {
  count = std::min(count + 1, kLatencyWindow);
  mean += (sample - mean) / count;
  deviation += (absl::AbsDuration(sample - mean) - deviation) / count;
}

BackendGate::Admission BackendGate::Enter(Ticket& ticket, const Call& call, MonotonicTime now) {
  const absl::MutexLock lock(&mutex_);
  SYNOD_CHECK(!ticket.is_limited_);
  Advance(now);
  if (!IsLimited(call)) return {};
  // The methods that kept the backend busy earlier say nothing about the next queue.
  if (fixed_limit_ > 0 && used_slots_ == 0) latency_ = {};

  ticket.kind_ = KindOf(call.path, call.timeout);
  ticket.method_ = HashOfMethod(call.path);
  ticket.timeout_ = call.timeout;
  ticket.start_time_ = call.start_time;
  Admission admission;
  // A probe must have nearly its whole timeout, or its miss would prove nothing.
  if (HasRoom(now) && (!IsProbing() || now - call.start_time <= kBriefWait * call.timeout)) {
    SYNOD_CHECK(queue_.size() == 0 || IsProbing());
    Admit(ticket, now);
  } else {
    const size_t calls_ahead = queue_.CountTurns(ticket.client) - 1;
    const absl::Duration max_wait =
        MaxWait(ticket, calls_ahead == 0 ? kReservedDeviationsAtFront : kReservedDeviations, now);
    if (max_wait <= absl::ZeroDuration() ||
        ShouldRejectEarly(ticket, TimeToComplete(calls_ahead), max_wait, now))
      return Reject(ticket, now);

    ticket.place_ = Ticket::Place::kQueue;
    ticket.position_ = queue_.Push(ticket.client, &ticket);
    admission = {Admission::Kind::kQueued, max_wait};
  }
  ticket.is_limited_ = true;
  Advance(now);
  return admission;
}

void BackendGate::Leave(Ticket& ticket, MonotonicTime now) {
  if (!ticket.is_limited_) return;
  const absl::MutexLock lock(&mutex_);
  Release(ticket);
  Advance(now);
}

bool BackendGate::Finish(Ticket& ticket, const Call& call, const Result& result,
                         MonotonicTime now) {
  CallSample sample{.timeout = call.timeout,
                    .latency = result.latency,
                    .is_miss = result.is_miss,
                    .concurrency = static_cast<double>(result.concurrency),
                    .was_limited = ticket.is_limited_};
  if (!sample.is_miss) successes_.Add(1);
  if (!sample.was_limited && sample.is_fast() && !MayContain(watched_kinds_, call)) return false;

  const absl::MutexLock lock(&mutex_);
  sample.kind = KindOf(call.path, call.timeout);
  consecutive_misses_ = sample.is_miss ? consecutive_misses_ + 1 : 0;
  if (sample.was_limited) {
    sample.concurrency = ticket.concurrency_;
    if (!sample.is_miss) {
      if (method_latencies_.size() >= kMaxCallKinds) method_latencies_.clear();
      method_latencies_[ticket.method_].Add(sample.latency);
      latency_.Add(sample.latency);
    }
    Release(ticket);
  }

  // A call that has spent most of its time before it was sent misses through no fault of this
  // backend. The detector also runs under a fixed limit, in order to recognize saturation.
  const bool was_sent_late = sample.is_miss && sample.latency < sample.timeout / 2;
  if (call.has_deadline() && !was_sent_late) automatic_.Record(sample, now);
  const bool is_saturated = sample.is_miss && (automatic_.ExplainsMiss(sample, now) ||
                                               (was_sent_late && sample.was_limited));
  Advance(now);
  return is_saturated;
}

// A call is rejected only if every backend is full, so the rejection concerns all of them.
void BackendGate::UpdateAll(absl::Span<BackendGate* const> gates, int fixed_limit,
                            MonotonicTime now) {
  std::set<CallKind> rejected_kinds;
  for (BackendGate* gate : gates) {
    if (gate->is_idle()) continue;
    const absl::MutexLock lock(&gate->mutex_);
    rejected_kinds.merge(std::exchange(gate->rejected_kinds_, {}));
  }

  for (BackendGate* gate : gates) {
    const absl::MutexLock lock(&gate->mutex_);
    gate->fixed_limit_ = fixed_limit;
    gate->automatic_.set_enabled(fixed_limit == 0);
    if (!gate->HasRoom(now)) {
      for (const CallKind kind : rejected_kinds) gate->automatic_.OnRejection(kind, now);
    }
    gate->automatic_.Update(gate->successes_.Sum(), now);
    gate->Advance(now);
    Publish(gate->is_saturated_, gate->automatic_.IsSaturated(now));
  }
}

BackendGate::Outlook BackendGate::OutlookFor(const Call& call) const {
  if (!is_full_.load(std::memory_order_relaxed) || TryEnter(call)) return Outlook::kRoom;
  const absl::ReaderMutexLock lock(&mutex_);
  if (!IsLimited(call)) return Outlook::kRoom;
  return IsUnresponsive() ? Outlook::kQueueWithoutProgress : Outlook::kQueue;
}

bool BackendGate::IsLimited(const Call& call) const {
  return fixed_limit_ > 0 || automatic_.Covers(KindOf(call.path, call.timeout));
}

bool BackendGate::IsProbing() const {
  return automatic_.phase() == Phase::kProbing;
}

bool BackendGate::IsUnresponsive() const {
  return consecutive_misses_ >= kMissesOfUnresponsiveBackend && (fixed_limit_ > 0 || IsProbing());
}

bool BackendGate::HasRoom(MonotonicTime now) const {
  if (fixed_limit_ > 0) return used_slots_ < fixed_limit_;
  if (automatic_.phase() == Phase::kOff) return true;

  // Each worker has its own clock, which can lag behind the time of the latest admission.
  const absl::Duration pause = std::max(now - admission_time_, absl::ZeroDuration());
  return used_slots_ < std::max(1., std::round(automatic_.value())) &&
         pause >= automatic_.pacing_interval();
}

absl::Duration BackendGate::MaxWait(const Ticket& ticket, double deviations,
                                    MonotonicTime now) const {
  const absl::Duration elapsed = now - ticket.start_time_;
  if (ticket.timeout_ == absl::InfiniteDuration()) return kMaxWaitWithoutDeadline - elapsed;

  const auto found = method_latencies_.find(ticket.method_);
  const Latency& latency = found != method_latencies_.end() ? found->second : latency_;
  if (latency.count == 0) return kLongWait * ticket.timeout_ - elapsed;
  const absl::Duration deviation = std::max(latency.deviation, latency.mean / 16);
  const absl::Duration time_needed = latency.mean + deviations * deviation;
  return std::max(ticket.timeout_ - time_needed, kBriefWait * ticket.timeout_) - elapsed;
}

absl::Duration BackendGate::TimeToComplete(size_t calls) const {
  const double limit = fixed_limit_ > 0 ? fixed_limit_ : automatic_.value();
  return latency_.mean * (static_cast<double>(calls) / limit);
}

bool BackendGate::ShouldRejectEarly(const Ticket& ticket, absl::Duration wait,
                                    absl::Duration max_wait, MonotonicTime now) const {
  // A limit that is still growing will serve the queue sooner than its value suggests.
  if (fixed_limit_ == 0 && automatic_.phase() != Phase::kHolding) return false;

  // A burst may use all the time that it has.
  if (now - rejection_time_ >= kSheddingTime) return wait > max_wait;

  // If the overload lasts, a long queue only delays every call. A short one makes most rejections
  // immediate, and leaves the admitted calls time to spare.
  const absl::Duration brief_wait = kBriefWait * std::min(ticket.timeout_, kMaxWaitWithoutDeadline);
  return wait > std::min(max_wait / 2, std::max(2 * latency_.mean, brief_wait));
}

BackendGate::Admission BackendGate::Reject(const Ticket& ticket, MonotonicTime now) {
  automatic_.OnRejection(ticket.kind_, now);
  if (automatic_.Covers(ticket.kind_)) rejected_kinds_.insert(ticket.kind_);
  rejection_time_ = now;
  if (IsUnresponsive())
    return {Admission::Kind::kUnresponsive, std::min(ticket.timeout_, kMaxWaitWithoutDeadline)};
  return {Admission::Kind::kOverloaded, TimeToComplete(queue_.size() + 1)};
}

void BackendGate::Admit(Ticket& ticket, MonotonicTime now) {
  ticket.place_ = Ticket::Place::kSlot;
  ticket.concurrency_ = ++used_slots_;
  if (automatic_.phase() != Phase::kOff)
    ticket.concurrency_ = std::min(ticket.concurrency_, automatic_.value());
  admission_time_ = now;
}

void BackendGate::Release(Ticket& ticket) {
  if (ticket.place_ == Ticket::Place::kQueue) queue_.Erase(ticket.client, ticket.position_);
  if (ticket.place_ == Ticket::Place::kSlot) --used_slots_;
  SYNOD_CHECK(used_slots_ >= 0);
  ticket.place_ = Ticket::Place::kNone;
  ticket.is_limited_ = false;
}

void BackendGate::Advance(MonotonicTime now) {
  const bool has_limit = fixed_limit_ > 0 || automatic_.phase() != Phase::kOff;
  // The latencies from before an outage or under an earlier limit predict nothing.
  if (!has_limit || IsProbing()) {
    latency_ = {};
    method_latencies_.clear();
  }

  // Only new calls serve as probes. The queued ones keep waiting for the recovery.
  while (queue_.size() > 0 && HasRoom(now) && !IsProbing()) {
    Ticket& ticket = *queue_.Pop();
    ticket.place_ = Ticket::Place::kNone;
    if (has_limit && MaxWait(ticket, /*deviations=*/0, now) < absl::ZeroDuration()) {
      ticket.on_dequeued(Reject(ticket, now));
    } else {
      Admit(ticket, now);
      ticket.on_dequeued({});
    }
  }

  if (!HasRoom(now)) automatic_.OnFull();

  const int automatic_limit = has_limit ? static_cast<int>(std::lround(automatic_.value())) : 0;
  Publish(limit_, fixed_limit_ > 0 ? fixed_limit_ : std::max(automatic_limit, has_limit ? 1 : 0));
  Publish(limited_kinds_, fixed_limit_ > 0 ? KindFilter::kAll : automatic_.covered_kinds());
  Publish(watched_kinds_, automatic_.watched_kinds());
  Publish(queued_calls_, static_cast<int>(queue_.size()));
  Publish(is_full_, !HasRoom(now));
  Publish(is_idle_, automatic_.is_idle() && !is_saturated_);
  Publish(has_fixed_limit_, fixed_limit_ > 0);
}

}  // namespace synod::balancer
