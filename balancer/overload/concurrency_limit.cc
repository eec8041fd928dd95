#include "balancer/overload/concurrency_limit.h"

#include <algorithm>
#include <cmath>
#include <utility>

#include "common/base/check.h"

namespace synod::balancer {
namespace {

// The limit aims at this share, which keeps the backend busy and leaves calls time to wait for
// their turn. It shrinks after a round above kSlowShare, and grows after any other.
constexpr double kTargetShare = 0.4;
constexpr double kSlowShare = 0.55;
constexpr double kMinGrowth = 1.15;
constexpr double kMaxGrowth = 4;

// Shares that differ by less than this factor count as equal.
constexpr double kShareTolerance = 1.15;

constexpr double kMinValue = 0.125;
// Probes must stay frequent enough to notice the end of an outage within a timeout.
constexpr double kMinProbingValue = 2;

// A round needs a few calls, unless it has already lasted for this many timeouts.
constexpr double kMinRoundCalls = 2;
constexpr int kMaxRoundTimeouts = 2;

// A limit that only shortens a queue keeps the backend's throughput. One that leaves less than this
// part of the peak is costly. The margin covers the varying shares of several balancers.
constexpr double kCostlyThroughput = 1. / 3;
constexpr int kCostlyRoundsToWithdraw = 2;
constexpr absl::Duration kThroughputWindow = absl::Seconds(4);
constexpr double kNoiseDeviations = 2;
constexpr absl::Duration kThroughputHalfLife = absl::Minutes(1);

// These two durations are in timeouts, and double with each failed experiment. A backend that
// executes canceled calls needs about 12 timeouts to work off a tenfold overload.
constexpr int kBackoffTimeouts = 2;
constexpr int kMaxProbingTimeouts = 32;
constexpr int kMaxDoublings = 5;

// Without a limit, a backend that completes no call for this many timeouts counts as faulty.
constexpr int kMaxSaturatedTimeouts = 10;

}  // namespace

void ConcurrencyLimit::Record(const CallSample& sample, MonotonicTime now) {
  detector_.Record(sample, now);
  if (phase_ != Phase::kOff) {
    if (sample.was_limited) AddToRound(sample, now);
  } else if (sample.is_miss && is_enabled_ && now >= next_experiment_time_) {
    if (const auto onset = detector_.SuspectQueue(now)) Begin(*onset, sample, now);
  }
  if (sample.is_miss && phase_ != Phase::kOff) CoverMissingKinds(now);
}

void ConcurrencyLimit::OnRejection(CallKind kind, MonotonicTime now) {
  if (const auto covered = covered_.find(kind); covered != covered_.end())
    covered->second.harm_time = now;
}

void ConcurrencyLimit::Update(uint64_t successes, MonotonicTime now) {
  if (const absl::Duration window = now - count_time_; window >= kThroughputWindow) {
    // The peak of a few random arrivals would overstate the throughput, so deduct the noise.
    auto count = static_cast<double>(successes - counted_successes_);
    count -= kNoiseDeviations * std::sqrt(count);
    const double fade = std::exp2(-absl::FDivDuration(window, kThroughputHalfLife));
    peak_throughput_ = std::max(count / absl::ToDoubleSeconds(window), peak_throughput_ * fade);
    counted_successes_ = successes;
    count_time_ = now;
  }

  detector_.Expire(now);
  if (phase_ == Phase::kOff) return;
  CoverMissingKinds(now);
  std::erase_if(covered_, [now](const auto& entry) {
    return now - entry.second.harm_time >= kRecentTimeouts * entry.second.timeout;
  });
  if (covered_.empty() || !is_enabled_) End();
}

// At the onset, a call took its whole timeout. If a queue was the cause, then half as many calls
// take half as long, and still keep the backend busy. If the backend has slowed down instead, its
// earlier throughput suggests a higher value, which costs fewer calls once they succeed again.
void ConcurrencyLimit::Begin(double onset_concurrency, const CallSample& miss, MonotonicTime now) {
  const double proven_concurrency =
      std::min(peak_throughput_ * absl::ToDoubleSeconds(miss.timeout), miss.concurrency);
  resume_value_ = std::max(onset_concurrency, proven_concurrency) / 2;
  min_probing_value_ = std::clamp(resume_value_ / 2, kMinValue, kMinProbingValue);
  value_ = std::max(onset_concurrency / 2, min_probing_value_);

  phase_ = Phase::kProbing;
  latency_ = miss.timeout;
  success_time_ = now;
  round_ = {.start_time = now};
  fastest_round_.reset();
  slow_share_.reset();
  costly_rounds_ = 0;
}

void ConcurrencyLimit::CoverMissingKinds(MonotonicTime now) {
  detector_.ForEachMissingKind(now, [&](CallKind kind, absl::Duration timeout, MonotonicTime time) {
    if (covered_.size() >= kMaxCallKinds && !Covers(kind)) return;
    CoveredKind& covered = covered_[kind];
    covered.timeout = timeout;
    covered.harm_time = std::max(covered.harm_time, time);
  });
}

void ConcurrencyLimit::AddToRound(const CallSample& sample, MonotonicTime now) {
  const auto covered = covered_.find(sample.kind);
  if (covered == covered_.end()) return;
  CoveredKind& kind = covered->second;
  const MonotonicTime send_time = now - sample.latency;
  if (!sample.is_miss) kind.success_time = success_time_ = now;
  if (sample.is_fast()) kind.fast_send_time = send_time;

  // The backlog has cleared or the outage has ended, so the earlier misses no longer matter.
  if (!sample.is_miss && phase_ == Phase::kProbing) {
    phase_ = Phase::kGrowing;
    value_ = std::max(value_, resume_value_);
    latency_ = sample.latency;
    round_ = {.start_time = now};
    return;
  }

  // A queue does not explain a miss if a later call has overtaken it, or if only other kinds
  // succeed under this limit.
  const bool was_overtaken = sample.is_miss && send_time < kind.fast_send_time;
  const bool is_hopeless = now - kind.success_time > kRecentTimeouts * sample.timeout &&
                           now - success_time_ < sample.timeout && phase_ != Phase::kProbing;
  if (was_overtaken || is_hopeless || send_time < round_.start_time) return;

  ++round_.calls;
  round_.successes += sample.is_miss ? 0 : 1;
  round_.concurrency_sum += sample.concurrency;
  round_.share_sum += sample.share();
  round_.latency_sum += sample.latency;
  if (round_.calls < std::max(value_, kMinRoundCalls) &&
      now - round_.start_time < kMaxRoundTimeouts * sample.timeout)
    return;

  const Round round = std::exchange(round_, {.start_time = now});
  latency_ = round.latency();
  if (RefutesQueue(round) ||
      now - success_time_ > (kMaxProbingTimeouts << failed_experiments_) * sample.timeout) {
    Withdraw(sample.timeout, now);
  } else if (round.successes == 0) {
    ShrinkAfterMisses();
  } else if (round.share() > kSlowShare) {
    ShrinkAfterSlowRound(round);
  } else if (round.was_full) {
    GrowAfterFastRound(round);
  }
}

bool ConcurrencyLimit::RefutesQueue(const Round& round) {
  if (phase_ == Phase::kProbing) return false;  // While no call succeeds, the limit costs nothing.

  const bool is_faster = slow_share_ && round.share() * kShareTolerance < *slow_share_;
  if (round.share() <= kSlowShare) {
    if (is_faster) {
      slow_share_.reset();
      costly_rounds_ = failed_experiments_ = 0;
    }
    return false;
  }

  // Little's law gives the rate at which calls succeed under the limit.
  const double throughput =
      round.concurrency() / absl::ToDoubleSeconds(round.latency()) * round.successes / round.calls;
  const bool is_costly = throughput < kCostlyThroughput * peak_throughput_ || value_ <= kMinValue;
  return is_costly && !is_faster && ++costly_rounds_ >= kCostlyRoundsToWithdraw;
}

// There is nothing to lose, and a backend that executes canceled calls needs a break to catch up.
void ConcurrencyLimit::ShrinkAfterMisses() {
  value_ = std::max(value_ / 2, std::min(value_, min_probing_value_));
  if (phase_ != Phase::kProbing) resume_value_ = value_;
  phase_ = Phase::kProbing;
  fastest_round_.reset();
}

// Behind a queue, the latency is proportional to the calls in flight.
void ConcurrencyLimit::ShrinkAfterSlowRound(const Round& round) {
  value_ = std::max(kMinValue, round.concurrency() * kTargetShare / round.share());
  phase_ = Phase::kHolding;
  slow_share_ = round.share();
  fastest_round_.reset();
}

void ConcurrencyLimit::GrowAfterFastRound(const Round& round) {
  if (!fastest_round_ || round.share() * kShareTolerance < fastest_round_->share())
    fastest_round_ = round;

  // If more calls have not become slower, the same factor again is probably harmless too.
  double growth = kTargetShare / round.share();
  if (round.share() < kShareTolerance * fastest_round_->share())
    growth = std::max(growth, round.concurrency() / fastest_round_->concurrency());
  if (growth >= kMaxGrowth / 2) phase_ = Phase::kGrowing;
  value_ = std::max(value_ * kMinGrowth, round.concurrency() * std::min(growth, kMaxGrowth));
}

void ConcurrencyLimit::Withdraw(absl::Duration timeout, MonotonicTime now) {
  next_experiment_time_ = now + (kBackoffTimeouts << failed_experiments_) * timeout;
  failed_experiments_ = std::min(failed_experiments_ + 1, kMaxDoublings);
  End();
}

void ConcurrencyLimit::End() {
  phase_ = Phase::kOff;
  covered_.clear();
}

absl::Duration ConcurrencyLimit::pacing_interval() const {
  SYNOD_CHECK(phase_ != Phase::kOff);
  return phase_ == Phase::kProbing || value_ < 1 ? latency_ / value_ : absl::ZeroDuration();
}

KindFilter ConcurrencyLimit::covered_kinds() const {
  KindFilter filter = KindFilter::kNone;
  for (const auto& [kind, covered] : covered_) filter = With(filter, kind);
  return filter;
}

bool ConcurrencyLimit::ExplainsMiss(const CallSample& miss, MonotonicTime now) const {
  return phase_ != Phase::kOff ||
         (detector_.HasSlowedDown() &&
          now - detector_.last_success_time() < kMaxSaturatedTimeouts * miss.timeout);
}

bool ConcurrencyLimit::IsSaturated(MonotonicTime now) const {
  return phase_ == Phase::kHolding || phase_ == Phase::kGrowing ||
         detector_.HasSlowedDownToMisses(now);
}

}  // namespace synod::balancer
