#include "balancer/overload/miss_detector.h"

#include <algorithm>
#include <cmath>

namespace synod::balancer {
namespace {

// The miss rate covers this share of the timeout, or more if that is needed for a few calls.
constexpr double kRateWindow = 0.5;
constexpr double kMinDecay = 0.75;

// A run must last for this share of the timeout, because a busy kind has short runs by chance.
constexpr double kMinRunDuration = 0.25;

// A limit costs the calls that would have succeeded anyway, so it needs a high miss rate.
constexpr double kMinMissRateForLimit = 0.8;
constexpr int kMinMissesForLimit = 8;
// If the latency has a long tail, shorter runs of misses occur by chance.
constexpr int kMinMissesWithLongTail = 64;
constexpr double kMinMissRateOfMissingKind = 0.5;

// A queue that makes most calls miss lets no call succeed within this share of its timeout.
constexpr double kMaxShareBesideMisses = 0.8;

// A queue builds up gradually, so calls succeed slowly before they miss. Misses that begin abruptly
// suggest an outage, which no limit helps. A balancer with few calls can also overlook the slow
// successes, so a backend that completes no call for this many timeouts is suspected too.
constexpr int kSilentTimeouts = 8;
constexpr absl::Duration kMinSilence = absl::Seconds(3);  // Other kinds may just be rare.

}  // namespace

void MissDetector::Record(const CallSample& sample, MonotonicTime now) {
  awaits_success_ = sample.is_miss;
  if (!sample.is_miss) success_time_ = now;
  const MonotonicTime send_time = now - sample.latency;
  if (sample.share() <= kMaxShareBesideMisses) {
    runs_.erase(sample.kind);
    timely_kind_ = sample.kind;
    timely_send_time_ = send_time;
  } else if (sample.is_miss && sample.kind == timely_kind_ && send_time < timely_send_time_) {
    // A later call has overtaken this one, so calls miss here even without a queue.
    long_tail_end_time_ = now + kSilentTimeouts * sample.timeout;
  }
  if (sample.is_fast()) return;
  if (runs_.size() >= kMaxCallKinds && !runs_.contains(sample.kind)) return;

  Run& run = runs_[sample.kind];
  const double age = absl::FDivDuration(now - run.last_time, kRateWindow * sample.timeout);
  const double decay = std::clamp(std::exp(-age), kMinDecay, 1.);
  run.timeout = sample.timeout;
  run.last_time = now;
  run.recent_calls = run.recent_calls * decay + 1;
  run.recent_misses = run.recent_misses * decay + (sample.is_miss ? 1 : 0);
  if (!sample.is_miss) {
    run.first_success_time = std::min(run.first_success_time, now);
    return;
  }

  if (++run.misses == 1 || sample.concurrency < run.onset_concurrency)
    run.onset_concurrency = sample.concurrency;
  run.first_miss_time = std::min(run.first_miss_time, now);
  run.last_miss_time = now;
}

void MissDetector::Expire(MonotonicTime now) {
  std::erase_if(runs_, [now](const auto& entry) {
    return now - entry.second.last_time > kSilentTimeouts * entry.second.timeout;
  });
  if (runs_.empty()) awaits_success_ = false;
}

KindFilter MissDetector::watched_kinds() const {
  if (awaits_success_) return KindFilter::kAll;  // Any success shows that the backend responds.
  KindFilter filter = KindFilter::kNone;
  for (const auto& [kind, run] : runs_) filter = With(filter, kind);
  return filter;
}

bool MissDetector::Run::IsMissing(double min_rate, MonotonicTime now) const {
  return recent_misses >= min_rate * recent_calls &&
         now - first_miss_time >= kMinRunDuration * timeout &&
         now - last_miss_time < kRecentTimeouts * timeout;
}

void MissDetector::ForEachMissingKind(MonotonicTime now, KindVisitor visit) const {
  for (const auto& [kind, run] : runs_) {
    if (run.IsMissing(kMinMissRateOfMissingKind, now)) visit(kind, run.timeout, run.last_miss_time);
  }
}

// The kinds share the backend's workers, so their misses add up.
std::optional<double> MissDetector::SuspectQueue(MonotonicTime now) const {
  int misses = 0;
  bool has_sign_of_queue = false;
  double onset_concurrency = INFINITY;
  for (const auto& [kind, run] : runs_) {
    if (!run.IsMissing(kMinMissRateForLimit, now)) continue;
    misses += run.misses;
    onset_concurrency = std::min(onset_concurrency, run.onset_concurrency);

    // A backend that resumes after a pause has slow successes too, but fast ones follow at once.
    const bool has_slowed_down = now - run.first_success_time >= kMinRunDuration * run.timeout;
    const absl::Duration silence = now - std::max(success_time_, run.first_miss_time);
    has_sign_of_queue |=
        has_slowed_down || silence >= std::max(kSilentTimeouts * run.timeout, kMinSilence);
  }

  const int min_misses = now < long_tail_end_time_ ? kMinMissesWithLongTail : kMinMissesForLimit;
  if (!has_sign_of_queue || misses < min_misses) return std::nullopt;
  return onset_concurrency;
}

bool MissDetector::HasSlowedDown() const {
  return std::ranges::any_of(runs_, [](const auto& entry) { return entry.second.has_success(); });
}

bool MissDetector::HasSlowedDownToMisses(MonotonicTime now) const {
  return std::ranges::any_of(runs_, [now](const auto& entry) {
    return entry.second.has_success() && entry.second.IsMissing(kMinMissRateOfMissingKind, now);
  });
}

}  // namespace synod::balancer
