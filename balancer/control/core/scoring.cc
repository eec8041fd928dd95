#include "balancer/control/core/scoring.h"

#include <algorithm>
#include <cmath>
#include <limits>
#include <utility>

#include "balancer/policies/policy.h"

namespace synod::balancer {
namespace {

constexpr absl::Duration kMinScoringInterval = absl::Milliseconds(40);

// Latencies are averaged over this time, or longer if that is needed for this many calls per
// backend. The last few samples of an avoided backend are kept until newer ones replace them.
constexpr double kLatencyWindowSeconds = 1;
constexpr double kLatencyWindowCalls = 50;
constexpr double kRetainedSamples = 3;
// A difference in the logarithm of the latency is noise if it is within this tolerance, combined
// with this many standard errors.
constexpr double kLatencyTolerance = 0.2;
constexpr double kStandardErrors = 2;
// A few samples underestimate the variance, so one sample with this variance is added to them.
constexpr double kPriorVariance = 0.25;
// With an exponent of 1, the cost would be the latency per call in flight. A lower exponent keeps a
// backend that is only slightly faster from taking all calls.
constexpr double kConcurrencyExponent = 0.75;
// The leader serves linearizable reads faster than an equal follower, but needs its capacity for
// writes. An advantage up to this factor is ignored.
constexpr double kLeaderAdvantage = 3;

// A method is long-lived if its mean duration exceeds both of these limits.
constexpr double kMinLongLivedSeconds = 0.5;
constexpr double kMinLongLivedFactor = 20;  // Relative to the pool's typical latency.

// An error window covers this time or this many calls per backend, whichever is less.
constexpr double kErrorWindowSeconds = 30;
constexpr std::array<double, 2> kErrorWindowCalls = {50, 1000};
constexpr std::array<double, 2> kMinWindowErrors = {4.5, 9.5};
// Equal backends reach this log-likelihood ratio in about one of 250,000 windows.
constexpr double kMinErrorEvidence = 10;
// An error costs as much as this many times the latency of a call.
constexpr double kErrorCost = 100;

// A method avoids a backend after a run of failures that would be very unlikely at the failure rate
// of the other backends. The length that counts is capped, so that a method that mostly fails
// avoids no backend.
constexpr int kMinFailureRun = 5;
constexpr int kMaxCountedFailureRun = 20;
constexpr double kMaxRunProbability = 1e-5;
constexpr double kFailureRateDecay = 0.8;  // Per response.
constexpr absl::Duration kMethodAvoidanceTime = absl::Seconds(5);

// See OnBackendRecovered().
constexpr size_t kMinSlowBackendsToReset = 8;
constexpr absl::Duration kMinResetInterval = absl::Seconds(30);

double Square(double x) {
  return x * x;
}

// Returns the log-likelihood of a binomial sample at its own error rate.
double LogLikelihood(double errors, double responses) {
  const auto term = [&](double count) {
    return count > 1e-9 ? count * std::log(count / std::max(count, responses)) : 0;
  };
  return term(errors) + term(responses - errors);
}

// Returns true if a probe of an avoided backend was as fast as the pool. Averaging it with the
// older samples would delay the backend's return by many probes.
bool HasRecovered(const LatencySums& before, const LatencySums& probe, const LatencySums& pool) {
  if (before.count == 0 || probe.count == 0) return false;
  const auto latency = [](const LatencySums& sums) { return Square(sums.roots / sums.count); };
  return pool.count > kLatencyWindowCalls && latency(before) > 2 * latency(probe) &&
         latency(before) > 2 * latency(pool) && latency(probe) < 1.5 * latency(pool);
}

}  // namespace

struct Scorer::Estimate {
  double count = 0;
  double mean_seconds = 0;
  double log_latency = 0;  // Relative to the pool's latency for the same methods.
  double log_concurrency = 0;
  double squared_deviations = 0;  // Sum over the samples' roots, relative to their mean.
};

void Scorer::Update(MonotonicTime now, View& view) {
  SyncRecords(view);
  for (Record& record : records_) record.score.current_excess_error_rate = 0;
  if (!update_time_ || now - *update_time_ >= kMinScoringInterval) {
    const double seconds = absl::ToDoubleSeconds(now - update_time_.value_or(now));
    update_time_ = now;
    Collect();
    if (view.generic) {
      FindLongLivedMethods(seconds);
      FindAvoidedMethods(view);
    }
    for (Record& record : records_) ScoreErrors(record);
    DecayErrors(seconds);
    ScoreLatencies(MethodClass::kRead, view.leader_index, seconds);
    if (!view.generic) ScoreLatencies(MethodClass::kWrite, std::nullopt, seconds);
  }
  for (size_t i = 0; i < records_.size(); ++i) {
    view.backends[i].score = records_[i].score;
    view.backends[i].avoided_methods = records_[i].avoided_methods;
  }
  view.long_lived_methods = long_lived_methods_;
}

void Scorer::SyncRecords(const View& view) {
  if (!std::ranges::equal(records_, view.backends, {}, &Record::stats, &Backend::stats)) {
    std::vector<Record> previous = std::exchange(records_, {});
    for (const Backend& backend : view.backends) {
      const auto found = std::ranges::find(previous, backend.stats, &Record::stats);
      records_.push_back(found == previous.end() ? Record{backend.stats} : std::move(*found));
    }
  }
  // The calls that failed or waited during an outage say nothing about the backend afterward.
  for (size_t i = 0; i < records_.size(); ++i) {
    const BackendState state = view.backends[i].state;
    if (state == BackendState::kReady || state == BackendState::kEjected) continue;
    for (auto& [id, sums] : records_[i].methods) {
      sums.latency = {};
      sums.errors = {};
      sums.consecutive_failures = 0;
    }
  }
}

void Scorer::Collect() {
  for (Record& record : records_) {
    record.stats->samples.Drain([&](const MethodSamples& samples) {
      Sums& sums = record.methods[samples.method];
      if (HasRecovered(sums.latency, samples.latency, pool_[samples.method].latency)) {
        if (sums.latency.count <= 2 * kRetainedSamples) sums.latency = {};
        OnBackendRecovered();
      }
      sums.latency.Add(samples.latency);
      sums.in_flight += samples.started - samples.finished;
      sums.unary_in_flight += samples.unary_in_flight;
      for (ErrorSums& window : sums.errors) {
        window.responses += samples.responses;
        window.errors += samples.errors;
      }
      sums.finished += samples.finished;
      if (samples.responses == 0) return;
      const int failures = samples.responses - samples.successes;
      sums.failure_rate = std::lerp(1. * failures / samples.responses, sums.failure_rate,
                                    std::pow(kFailureRateDecay, samples.responses));
      sums.consecutive_failures =
          samples.successes > 0
              ? 0
              : std::min(sums.consecutive_failures + failures, kMaxCountedFailureRun);
      if (failures > 0) sums.failure_time = *update_time_;
    });
  }
  for (auto& [id, method] : pool_) method = {};
  for (const Record& record : records_) {
    for (const auto& [id, sums] : record.methods) {
      Sums& total = pool_[id];
      total.latency.Add(sums.latency);
      total.in_flight += sums.in_flight;
      total.open_seconds += sums.open_seconds;
      total.finished += sums.finished;
      for (const Window window : {kShort, kLong}) {
        total.errors[window].responses += sums.errors[window].responses;
        total.errors[window].errors += sums.errors[window].errors;
      }
    }
  }
}

// If a large part of the pool is slow, there may be a common cause that has now ended. Probing the
// backends one by one would take minutes, so all of them get a new chance.
void Scorer::OnBackendRecovered() {
  const auto is_slow = [](const Record& record) { return record.score.relative_latency > 2; };
  const auto slow_count = static_cast<size_t>(std::ranges::count_if(records_, is_slow));
  if (*update_time_ < next_reset_time_ ||
      slow_count < std::max(kMinSlowBackendsToReset, records_.size() / 4))
    return;
  next_reset_time_ = *update_time_ + kMinResetInterval;
  for (Record& record : records_) {
    if (!is_slow(record)) continue;
    for (auto& [id, sums] : record.methods) sums.latency = {};
  }
}

// A policy that prefers a fast backend may send it all calls of a method, which leaves nothing to
// compare its errors with. A broken backend may also return a status that blames the client. Trying
// the other backends settles both cases, and does not affect other methods.
void Scorer::FindAvoidedMethods(const View& view) {
  for (Record& record : records_) record.avoided_methods.reset();
  if (records_.size() < 2 || !NeedsOfPolicy(view.policy).method_avoidance) return;
  std::array<double, kMethodIdCount> rate_sums;
  rate_sums.fill(kPriorFailureRate * static_cast<double>(records_.size()));
  for (const Record& record : records_) {
    for (const auto& [id, sums] : record.methods)
      rate_sums[static_cast<size_t>(id)] += sums.failure_rate - kPriorFailureRate;
  }
  for (Record& record : records_) {
    for (const auto& [id, sums] : record.methods) {
      if (sums.consecutive_failures < kMinFailureRun ||
          *update_time_ - sums.failure_time >= kMethodAvoidanceTime)
        continue;
      const auto method = static_cast<size_t>(id);
      const double other_rate =
          (rate_sums[method] - sums.failure_rate) / static_cast<double>(records_.size() - 1);
      record.avoided_methods[method] =
          std::pow(other_rate, sums.consecutive_failures) < kMaxRunProbability;
    }
  }
}

// HTTP/2 does not distinguish streams from unary calls. Little's law gives the mean duration of a
// method's calls even if none has ended, which identifies both streams and long polls.
void Scorer::FindLongLivedMethods(double seconds) {
  double log_sum = 0;
  double count = 0;
  for (const auto& [id, method] : pool_) {
    const LatencySums& latency = method.latency;
    if (latency.count == 0) continue;
    log_sum += method.finished * std::log(latency.seconds / latency.count);
    count += method.finished;
  }
  const double typical = count > 0 ? std::exp(log_sum / count) : 0;
  const double limit = std::max(kMinLongLivedSeconds, kMinLongLivedFactor * typical);
  const double decay = std::exp(-seconds / (5 * limit));
  // If one backend serves a method promptly, the long calls on another have stalled.
  std::bitset<kMethodIdCount> prompt_methods;
  for (Record& record : records_) {
    for (auto& [id, sums] : record.methods) {
      sums.open_seconds = sums.open_seconds * decay + sums.in_flight * seconds;
      sums.finished *= decay;
      if (sums.latency.count > 0 && sums.finished >= 0.5 &&
          sums.open_seconds < sums.finished * limit / 4)
        prompt_methods.set(static_cast<size_t>(id));
    }
  }
  for (const auto& [id, method] : pool_) {
    auto is_long_lived = long_lived_methods_[static_cast<size_t>(id)];
    is_long_lived =
        !prompt_methods[static_cast<size_t>(id)] &&
        method.open_seconds / (method.finished + 1) > (is_long_lived ? limit / 2 : limit);
  }
  for (const Record& record : records_) {
    int calls = 0;
    for (const auto& [id, sums] : record.methods) {
      if (ClassOf(id) == MethodClass::kStream) calls += sums.unary_in_flight;
    }
    record.stats->ForClass(MethodClass::kRead).long_lived_calls = calls;
  }
}

MethodClass Scorer::ClassOf(MethodId method) const {
  if (const etcd::MethodInfo* info = FindClusterMethod(method)) return info->kind;
  return long_lived_methods_[static_cast<size_t>(method)] ? MethodClass::kStream
                                                          : MethodClass::kRead;
}

void Scorer::ScoreErrors(Record& record) const {
  Score& score = record.score;
  score.excess_error_rate = ExcessErrorRate(record, kLong);
  if (record.stats->unscored_errors.exchange(0) > 0) record.error_time = *update_time_;
  // An avoided method causes no new errors, but the other backends' results add to the evidence.
  const absl::Duration age = *update_time_ - record.error_time;
  if (age == absl::ZeroDuration() || (record.avoided_methods.any() && age < absl::Seconds(1))) {
    score.current_excess_error_rate =
        std::max(score.excess_error_rate, ExcessErrorRate(record, kShort));
  }
}

// A G-test of the backend against the rest of the pool, summed over the methods. Unlike the success
// rate algorithm of gRFC A50, it works with as few as two backends.
double Scorer::ExcessErrorRate(const Record& record, Window window) const {
  double evidence = 0;
  double excess_errors = 0;
  double responses = 0;
  for (const auto& [id, sums] : record.methods) {
    const ErrorSums& own = sums.errors[window];
    const ErrorSums& all = pool_.at(id).errors[window];
    const ErrorSums others{all.responses - own.responses, all.errors - own.errors};
    responses += own.responses;
    if (all.errors < 1 || others.responses < 1) continue;
    const double excess = own.errors - own.responses * others.errors / others.responses;
    excess_errors += excess;
    evidence += std::copysign(LogLikelihood(own.errors, own.responses) +
                                  LogLikelihood(others.errors, others.responses) -
                                  LogLikelihood(all.errors, all.responses),
                              excess);
  }
  const bool is_significant =
      evidence >= kMinErrorEvidence && excess_errors >= kMinWindowErrors[window];
  return is_significant ? excess_errors / responses : 0;
}

// All backends decay at the same rate, so that their sums cover the same period.
void Scorer::DecayErrors(double seconds) {
  for (const Window window : {kShort, kLong}) {
    double responses = 1;
    for (const auto& [id, method] : pool_) responses += method.errors[window].responses;
    const double decay =
        std::min(std::exp(-seconds / kErrorWindowSeconds),
                 kErrorWindowCalls[window] * static_cast<double>(records_.size()) / responses);
    for (Record& record : records_) {
      for (auto& [id, sums] : record.methods) {
        ErrorSums& errors = sums.errors[window];
        errors = {errors.responses * decay, errors.errors * decay};
      }
    }
  }
}

// The statistic is the mean of the square roots. A few expensive requests would dominate the mean
// latency, and the median would not reveal a backend that stalls for much of the time.
Scorer::Estimate Scorer::EstimateLatency(const Record& record, MethodClass method_class) const {
  LatencySums relative;
  double seconds = 0;
  for (const auto& [id, sums] : record.methods) {
    const LatencySums& own = sums.latency;
    if (own.count == 0 || ClassOf(id) != method_class) continue;
    const LatencySums& all = pool_.at(id).latency;
    const double scale = all.count / all.roots;
    relative.Add({own.count, own.seconds * Square(scale), own.roots * scale, own.concurrency});
    seconds += own.seconds;
  }
  if (relative.count == 0) return {};
  const double latency = Square(relative.roots / relative.count);
  return {.count = relative.count,
          .mean_seconds = seconds / relative.count,
          .log_latency = std::log(latency),
          .log_concurrency = std::log(relative.concurrency / relative.count),
          .squared_deviations = relative.seconds / latency - relative.count};
}

void Scorer::ScoreLatencies(MethodClass method_class, std::optional<size_t> leader_index,
                            double seconds) {
  std::vector<Estimate> estimates;
  double best_follower = std::numeric_limits<double>::infinity();
  for (size_t i = 0; i < records_.size(); ++i) {
    const Estimate& estimate = estimates.emplace_back(EstimateLatency(records_[i], method_class));
    if (i != leader_index && estimate.count > 0)
      best_follower = std::min(best_follower, estimate.log_latency);
  }
  if (leader_index) {
    double& leader = estimates[*leader_index].log_latency;
    leader = std::clamp(best_follower, leader, leader + std::log(kLeaderAdvantage));
  }
  Estimate total{.squared_deviations = kPriorVariance};
  double degrees_of_freedom = 1;
  for (const Estimate& estimate : estimates) {
    total.count += estimate.count;
    total.log_latency += estimate.count * estimate.log_latency;
    total.log_concurrency += estimate.count * estimate.log_concurrency;
    total.squared_deviations += estimate.squared_deviations;
    degrees_of_freedom += std::max(0., estimate.count - 1);
  }
  // Squaring the mean of the roots doubles its relative error.
  const double variance = 4 * total.squared_deviations / degrees_of_freedom;
  const double decay =
      std::max(std::exp(-seconds / kLatencyWindowSeconds),
               kLatencyWindowCalls * static_cast<double>(records_.size()) / (total.count + 1));

  for (size_t i = 0; i < records_.size(); ++i) {
    const Estimate& estimate = estimates[i];
    Record& record = records_[i];
    double log_latency = 0;
    double log_cost = 0;
    if (estimate.count > 0) {
      const double difference = estimate.log_latency - total.log_latency / total.count;
      const double noise =
          Square(kLatencyTolerance) + Square(kStandardErrors) * variance / estimate.count;
      if (Square(difference) > noise) {
        // The nonnegative garrote (Breiman 1995) is continuous and spares large differences.
        const double shrinkage = 1 - noise / Square(difference);
        const double concurrency = estimate.log_concurrency - total.log_concurrency / total.count;
        log_latency = difference;
        log_cost = shrinkage * (difference - kConcurrencyExponent * concurrency);
      }
      const double factor = std::min(1., std::max(decay, kRetainedSamples / estimate.count));
      for (auto& [id, sums] : record.methods) {
        if (ClassOf(id) != method_class) continue;
        sums.latency.Scale(sums.latency.count > 1e-6 ? factor : 0);
      }
    }
    MethodClassStats& stats = record.stats->ForClass(method_class);
    stats.cost = std::exp(log_cost) * (1 + kErrorCost * record.score.excess_error_rate);
    stats.mean_latency_seconds = estimate.mean_seconds;
    if (method_class == MethodClass::kRead) record.score.relative_latency = std::exp(log_latency);
  }
}

}  // namespace synod::balancer
