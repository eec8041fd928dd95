#include "balancer/overload/concurrency_limit.h"

#include <cmath>
#include <utility>

namespace synod::balancer {
namespace {

constexpr double kAverageWindow = 16;
constexpr double kMinConcurrencyLimit = 2;
// A call is late if it takes this many times as long as on the unloaded backend.
constexpr double kLateFactor = 1.3;
// The backend has no queue below this share of the concurrency that its throughput requires.
constexpr double kUnloadedShare = 0.85;
// The first calls at up to this concurrency give the initial value of the unloaded latency.
constexpr int kInitialConcurrency = 4;
constexpr double kMinLimitDuration = 30;  // Counted from the last rejection.
constexpr double kInitialWindow = 32;
constexpr double kWindowHalfLife = 60;

}  // namespace

std::optional<int> ConcurrencyLimit::limit() const {
  if (fixed_limit_ > 0) return fixed_limit_;
  if (estimate_ == 0) return std::nullopt;
  return remaining_probes_ > 0 ? probe_limit_ : static_cast<int>(estimate_);
}

int ConcurrencyLimit::window() const {
  // A long deadline must not let a whole deadline of work pile up.
  const double duration =
      std::clamp(10 * unloaded_latency_.value, timeout_.value / 2, timeout_.value);
  const double proven = std::min(peak_throughput_ * duration, 1e9);
  return static_cast<int>(std::max({kInitialWindow, min_window_, proven}));
}

void ConcurrencyLimit::OnHoldExpired(double max_hold, Demand demand, double now) {
  if (has_samples() && now - success_time_ <= max_hold) return;
  min_window_ = std::max<double>(min_window_, 2 * demand.total());
}

void ConcurrencyLimit::OnUnmeasuredCall() {
  if (!limit() && ++unmeasured_calls_ > 8) min_window_ = window() + 1;
}

double ConcurrencyLimit::MaxHold(uint8_t method, double timeout, double start_time) const {
  const double brief_hold = std::min(timeout / 4, 0.25);
  const double latency = UnloadedLatency(method);
  if (latency == 0) return brief_hold;

  // A queue shows after three rounds of calls. The held call must still be able to finish, so it
  // waits that long only if a fresh success shows that the method has not become slower.
  // After several late calls, it needs no margin, because it would probably wait in the backend.
  const Method& recent = *FindMethod(method);
  const double reserve = (recent.streak.length >= 3 ? 1 : 2) * latency;
  const double full_hold = std::min({4 * latency, timeout - reserve, 1.});
  return recent.success_time > start_time ? full_hold : std::min(brief_hold, full_hold);
}

void ConcurrencyLimit::Record(const CallSample& sample, Demand demand, double now) {
  unmeasured_calls_ = 0;
  Method& method = methods_[sample.method];
  if (sample.timed_out) {
    // A deadline that even the unloaded backend would miss says nothing about the load.
    const Average& unloaded = method.unloaded_latency;
    if (unloaded.count == 0 || sample.latency < kLateFactor * unloaded.value) return;
    timeout_.Add(sample.timeout, kAverageWindow);
  } else {
    success_time_ = method.success_time = now;
    has_hung_ = false;
    RecordSuccess(sample, method);
  }

  if (fixed_limit_ > 0) return;
  if (estimate_ > 0) return Adjust(sample, now);
  if (!DetectOverload(sample, demand, now, method)) return;
  has_seen_queue_ = IsQueueing(sample.method);
  // If the latency has jumped, the method has become slower for another reason than a queue.
  if (!has_seen_queue_ && std::isfinite(method.streak.min_latency)) {
    unloaded_latency_ = {.value = std::max(unloaded_latency_.value, method.streak.min_latency),
                         .count = 1};
    method.unloaded_latency = {.value = method.streak.min_latency, .count = 1};
    method.streak = {};
  }
  Engage(now);
}

void ConcurrencyLimit::RecordSuccess(const CallSample& sample, Method& method) {
  const bool is_unloaded = ShowsUnloadedLatency(sample);
  if (is_unloaded) {
    // If the method has become slower, the old samples would keep the limit too low for long.
    const bool is_slow = sample.latency > 1.5 * method.unloaded_latency.value;
    method.slow_unloaded_calls = is_slow ? method.slow_unloaded_calls + 1 : 0;
    if (method.slow_unloaded_calls >= 4 && estimate_ > 0)
      method.unloaded_latency.count = std::min(method.unloaded_latency.count, 3.);
  }
  if (is_unloaded || method.unloaded_latency.count == 0)
    method.unloaded_latency.Add(sample.latency, kAverageWindow);

  // The averages cover about one round of calls, so that the limit can grow in every round.
  const double window = estimate_ > 0 ? std::max(estimate_, kAverageWindow / 2) : kAverageWindow;
  concurrency_.Add(sample.concurrency, window);
  latency_.Add(sample.latency, window);
  unloaded_latency_.Add(method.unloaded_latency.value, window);
  timeout_.Add(sample.timeout, window);
  // The average reacts too slowly if the calls have become slower for another reason than a queue.
  const bool is_late = sample.latency > kLateFactor * method.unloaded_latency.value;
  peak_throughput_ =
      std::max({peak_throughput_, Throughput(), is_late ? sample.concurrency / sample.latency : 0});

  // The calls that were sent before the limit do not predict the latency under the limit.
  if (limit() && sample.concurrency > 2 * *limit()) return;
  method.latency.Add(sample.latency, kAverageWindow);
  method.deviation.Add(std::abs(sample.latency - method.latency.value), kAverageWindow);
}

bool ConcurrencyLimit::ShowsUnloadedLatency(const CallSample& sample) {
  if (!has_samples() || sample.is_probe || sample.concurrency == 1) return true;
  if (estimate_ == 0 && unloaded_latency_.count < kInitialConcurrency &&
      sample.concurrency <= kInitialConcurrency)
    return true;
  if (sample.concurrency <= kUnloadedShare * BusySlots()) return true;

  // If the work in progress falls together with the limit, the backend is partly idle. Its calls
  // have become slower for another reason than a queue.
  recent_busy_slots_ = std::max(recent_busy_slots_, BusySlots());
  const bool has_fallen =
      estimate_ > 0 && BusySlots() < 0.7 * recent_busy_slots_ && latency_.value > TargetLatency();
  recent_busy_slots_ += (BusySlots() - recent_busy_slots_) / (2 * kAverageWindow);
  return has_fallen;
}

bool ConcurrencyLimit::DetectOverload(const CallSample& sample, Demand demand, double now,
                                      Method& method) {
  Streak& streak = method.streak;
  if (!sample.timed_out && sample.latency <= kLateFactor * method.unloaded_latency.value) {
    method.prompt_concurrency.Add(sample.concurrency, kAverageWindow);
    // A long streak is not due to chance, and must not delay the next detection.
    method.streak_length.Add(std::min(streak.length, 8), 4 * kAverageWindow);
    streak = {};
    return false;
  }

  ++streak.length;
  streak.was_held |= demand.queued > 0;
  if (sample.timed_out) {
    ++streak.timeouts;
  } else {
    streak.min_latency = std::min(streak.min_latency, sample.latency);
    streak.min_interval = std::min(streak.min_interval, sample.latency / sample.concurrency);
    streak.max_concurrency = std::max(streak.max_concurrency, sample.concurrency);
    if (streak.min_interval < 0.8 * streak.level_interval) {
      streak.level_interval = streak.min_interval;
      streak.level_time = now;
      streak.level_concurrency = sample.concurrency;
    }
  }
  // Held calls are further evidence, and cannot wait for a long streak.
  if (streak.length < (streak.was_held ? 3 : 8) * (1 + method.streak_length.value)) return false;
  if (demand.total() <= 1.25 * method.prompt_concurrency.value + 2) return false;
  if (sample.timed_out) return streak.timeouts >= 4;

  // In a queue, the latency rises gradually, and the throughput is level. If a dependency slows
  // down or a burst arrives, the calls in flight look like a queue too, but only for a moment.
  const double unloaded = method.unloaded_latency.value;
  const bool is_rising =
      streak.min_latency <= 2.5 * unloaded && sample.latency >= 1.25 * streak.min_latency;
  const bool is_level = now - streak.level_time >= 0.75 * unloaded;
  // The window levels the throughput too. Only a queue keeps it level while the concurrency grows.
  if (streak.was_held && streak.max_concurrency < 1.5 * streak.level_concurrency) return false;
  // Long deadlines must not let the queue grow long, because other clients may have short ones.
  const double max_latency = std::clamp(10 * unloaded, sample.timeout / 8, 0.8 * sample.timeout);
  return is_rising && is_level && demand.total() * streak.min_interval > max_latency;
}

// The backend's own queue may use a third of the deadline, within bounds that keep the backend busy
// and leave time for clients with tighter deadlines. The constant covers scheduling delays.
double ConcurrencyLimit::TargetLatency() const {
  const double unloaded = std::min(unloaded_latency_.value, latency_.value);
  return std::clamp(timeout_.value / 3, 1.25 * unloaded, 2 * unloaded + 0.005);
}

void ConcurrencyLimit::Engage(double now) {
  estimate_ = std::max(kMinConcurrencyLimit, Throughput() * TargetLatency() + 1);
  recent_busy_slots_ = BusySlots();
  engage_time_ = probe_time_ = cut_time_ = now;
  consecutive_timeouts_ = 0;
  const double wait = std::max(0., TargetLatency() - unloaded_latency_.value);
  for (auto& [id, method] : methods_) {
    method.latency = {.value = method.unloaded_latency.value + wait, .count = 4};
    method.deviation = {.value = method.unloaded_latency.value / 8, .count = 4};
    method.streak.length = 0;
  }
}

void ConcurrencyLimit::Adjust(const CallSample& sample, double now) {
  if (sample.timed_out) {
    // A backend works off its queue, so one that stays silent for this long has hung.
    if (now - success_time_ > 10 * sample.timeout) has_hung_ = true;
    // Without successes there is no throughput to go by. Only the calls that were sent under the
    // current limit speak against it, and the next success restores most of it.
    if (now - sample.latency < cut_time_ || ++consecutive_timeouts_ < std::max(4., estimate_ / 2))
      return;
    consecutive_timeouts_ = 0;
    cut_time_ = now;
    concurrency_.value *= kUnloadedShare;
    estimate_ = std::max(kMinConcurrencyLimit, estimate_ / 2);
    return;
  }

  // A backend that is faster than the target may just have little to do, which must not lower the
  // limit.
  consecutive_timeouts_ = 0;
  const double needed = std::max(kMinConcurrencyLimit, Throughput() * TargetLatency() + 1);
  if (needed > estimate_ || latency_.value > TargetLatency()) estimate_ = needed;

  // While the backend always has a queue, no call shows its unloaded latency. Let the queue drain
  // for one round in twelve.
  if (!IsShedding(now) || now - probe_time_ < 12 * latency_.value) return;
  probe_time_ = now;
  const double unloaded = std::min(unloaded_latency_.value, latency_.value);
  probe_limit_ =
      std::max(1, static_cast<int>(std::lround(kUnloadedShare * Throughput() * unloaded)));
  remaining_probes_ = std::min(probe_limit_, static_cast<int>(kAverageWindow));
}

bool ConcurrencyLimit::OnAdmission() {
  if (remaining_probes_ == 0) return false;
  --remaining_probes_;
  return true;
}

void ConcurrencyLimit::Expire(double now) {
  const double retained = std::exp2((std::exchange(fade_time_, now) - now) / kWindowHalfLife);
  peak_throughput_ *= std::min(retained, 1.);
  min_window_ *= std::min(retained, 1.);

  if (estimate_ == 0 || now - std::max(engage_time_, rejection_time_) < kMinLimitDuration) return;
  estimate_ = 0;
  remaining_probes_ = 0;
  has_seen_queue_ = false;
  for (auto& [id, method] : methods_) method.streak = {};
}

void ConcurrencyLimit::StartLike(const ConcurrencyLimit& other, double now) {
  if (has_samples() || limit() || other.estimate_ == 0 || !other.has_seen_queue_) return;
  *this = other;
  remaining_probes_ = 0;
  probe_time_ = now;
  // The backend may be faster or slower than the other one, so its own samples get more weight.
  concurrency_.count = latency_.count = unloaded_latency_.count = 1;
}

const ConcurrencyLimit::Method* ConcurrencyLimit::FindMethod(uint8_t method) const {
  const auto found = methods_.find(method);
  return found == methods_.end() ? nullptr : &found->second;
}

bool ConcurrencyLimit::IsQueueing(uint8_t method) const {
  const Method* const found = FindMethod(method);
  if (found == nullptr) return false;
  const Streak& streak = found->streak;
  return streak.min_latency <= 2.5 * found->unloaded_latency.value &&
         (estimate_ > 0 || streak.length - streak.timeouts >= 3);
}

bool ConcurrencyLimit::IsOrdinaryWork(uint8_t method) const {
  return fixed_limit_ > 0 ? UnloadedLatency(method) > 0 : IsQueueing(method);
}

bool ConcurrencyLimit::IsSaturated(uint8_t method, int concurrency) const {
  if (estimate_ > 0) return (has_seen_queue_ && !has_hung_) || concurrency > estimate_;
  return IsQueueing(method);
}

// The recent calls may have had a lower concurrency than the limit allows, or a higher one.
double ConcurrencyLimit::CompletionInterval() const {
  const double limit = fixed_limit_ > 0 ? fixed_limit_ : estimate_;
  return latency_.value / std::max({1., limit, concurrency_.value});
}

double ConcurrencyLimit::TimeNeeded(uint8_t method, double deviations) const {
  const Method* const found = FindMethod(method);
  if (found == nullptr || found->latency.count == 0) return (1 + deviations / 4) * latency_.value;
  return found->latency.value +
         deviations * std::max(found->deviation.value, found->latency.value / 16);
}

double ConcurrencyLimit::UnloadedLatency(uint8_t method) const {
  const Method* const found = FindMethod(method);
  return found == nullptr ? 0 : found->unloaded_latency.value;
}

}  // namespace synod::balancer
