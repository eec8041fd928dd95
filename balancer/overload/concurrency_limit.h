// Decides whether one generic backend needs a limit on its calls in flight, and how high it is.
//
// From outside, a queue and a slow dependency look alike, so the limit acts on harm and never on a
// forecast:
//
// 1. It begins only when calls keep missing their deadlines (miss_detector.h), and it covers only
//    the kinds of call that do. They share it, because they share the backend's workers.
// 2. It is an experiment. If it costs throughput without making the calls faster, the backend has
//    no queue. The limit is then withdrawn, and the next experiment has to wait.
// 3. It ends quickly. A kind is released once its calls have not missed their deadlines or been
//    rejected for a few timeouts, and the limit ends with the last kind.
//
// The limit changes after each *round*, which is about one limit's worth of calls that were sent
// under its current value. Latencies count as a CallSample::share() of their timeouts.
//
// Deterministic and not thread-safe.
#ifndef SYNOD_BALANCER_OVERLOAD_CONCURRENCY_LIMIT_H_
#define SYNOD_BALANCER_OVERLOAD_CONCURRENCY_LIMIT_H_

#include <cstdint>
#include <map>
#include <optional>

#include "absl/time/time.h"
#include "balancer/overload/call_sample.h"
#include "balancer/overload/miss_detector.h"
#include "common/base/monotonic_time.h"

namespace synod::balancer {

class ConcurrencyLimit {
 public:
  enum class Phase : uint8_t {
    kOff,
    kProbing,  // No call succeeds. The backend is working off a backlog, or it has an outage.
    kGrowing,  // Calls succeed, and the limit has not yet reached the backend's capacity.
    kHolding,  // The limit keeps the backend's queue short.
  };

  // Fast successes may be omitted unless they were limited or watched_kinds() contains them.
  void Record(const CallSample& sample, MonotonicTime now);
  // Reports that the limit is used up, and therefore may grow.
  void OnFull() { round_.was_full = true; }
  // Reports that the limit has cost a call, which shows that the overload continues.
  void OnRejection(CallKind kind, MonotonicTime now);
  // Must be called periodically while the backend has calls, and until is_idle(). `successes` is
  // the total so far, including those that were not recorded.
  void Update(uint64_t successes, MonotonicTime now);
  // While disabled, there is no limit, but saturation is still recognized.
  void set_enabled(bool is_enabled) { is_enabled_ = is_enabled; }

  Phase phase() const { return phase_; }
  // The mean number of calls in flight that is allowed. It can be below 1, because many balancers
  // can share a backend with few workers. Meaningless while phase() is kOff.
  double value() const { return value_; }
  // The time between two calls that spreads them evenly, or zero if the value alone suffices.
  // Precondition: phase() is not kOff.
  absl::Duration pacing_interval() const;

  bool Covers(CallKind kind) const { return covered_.contains(kind); }
  KindFilter covered_kinds() const;
  KindFilter watched_kinds() const { return detector_.watched_kinds(); }
  bool is_idle() const { return phase_ == Phase::kOff && watched_kinds() == KindFilter::kNone; }

  // Returns true if the load explains this miss, so that the backend is not at fault.
  bool ExplainsMiss(const CallSample& miss, MonotonicTime now) const;
  // Returns true if the backend appears to receive more calls than it can serve.
  bool IsSaturated(MonotonicTime now) const;

 private:
  struct CoveredKind {
    absl::Duration timeout;
    MonotonicTime harm_time;  // When a call last missed its deadline or was rejected.
    MonotonicTime success_time = MonotonicTime::InfinitePast();  // Under this limit.
    // The time at which the latest fast success was sent.
    MonotonicTime fast_send_time = MonotonicTime::InfinitePast();
  };

  struct Round {
    double concurrency() const { return concurrency_sum / calls; }
    double share() const { return share_sum / calls; }
    absl::Duration latency() const { return latency_sum / calls; }

    MonotonicTime start_time;
    bool was_full = false;
    int calls = 0;
    int successes = 0;
    double concurrency_sum = 0;
    double share_sum = 0;
    absl::Duration latency_sum = {};
  };

  void Begin(double onset_concurrency, const CallSample& miss, MonotonicTime now);
  void CoverMissingKinds(MonotonicTime now);
  void AddToRound(const CallSample& sample, MonotonicTime now);
  // Returns true if the round adds to the evidence against a queue, and that evidence now suffices.
  bool RefutesQueue(const Round& round);
  void ShrinkAfterMisses();
  void ShrinkAfterSlowRound(const Round& round);
  void GrowAfterFastRound(const Round& round);
  void Withdraw(absl::Duration timeout, MonotonicTime now);
  void End();

  bool is_enabled_ = true;
  MissDetector detector_;
  double peak_throughput_ = 0;  // In successes per second. Fades, because capacity can change.
  uint64_t counted_successes_ = 0;
  MonotonicTime count_time_;
  MonotonicTime next_experiment_time_;
  int failed_experiments_ = 0;  // In a row.

  // The remaining fields describe the current limit.
  Phase phase_ = Phase::kOff;
  std::map<CallKind, CoveredKind> covered_;
  double value_ = 0;
  double min_probing_value_ = 0;
  double resume_value_ = 0;     // The value to continue with when probing ends.
  absl::Duration latency_;      // The mean of the latest round.
  MonotonicTime success_time_;  // Or else the beginning of the limit.
  Round round_;
  std::optional<Round> fastest_round_;  // Since the limit last shrank.
  std::optional<double> slow_share_;    // From the latest slow round, until a cut has an effect.
  int costly_rounds_ = 0;               // Since a cut last had an effect.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_OVERLOAD_CONCURRENCY_LIMIT_H_
