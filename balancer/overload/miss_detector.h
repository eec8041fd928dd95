// Tracks which kinds of call are missing their deadlines on one backend, and decides whether a
// queue inside the backend may be the cause.
//
// The detector keeps one *run* for each kind: its calls since the last one that succeeded with
// time to spare. A fast success leaves no run, so a healthy backend has no state, and its calls
// need not be reported (see watched_kinds()).
//
// Deterministic and not thread-safe.
#ifndef SYNOD_BALANCER_OVERLOAD_MISS_DETECTOR_H_
#define SYNOD_BALANCER_OVERLOAD_MISS_DETECTOR_H_

#include <map>
#include <optional>

#include "absl/functional/function_ref.h"
#include "absl/time/time.h"
#include "balancer/overload/call_sample.h"
#include "common/base/monotonic_time.h"

namespace synod::balancer {

// A missed deadline counts as recent for this many timeouts.
inline constexpr int kRecentTimeouts = 3;

// Further kinds of call are neither tracked nor limited.
inline constexpr size_t kMaxCallKinds = 256;

class MissDetector {
 public:
  void Record(const CallSample& sample, MonotonicTime now);
  // Forgets the kinds that have had no recent call.
  void Expire(MonotonicTime now);

  // Returns the kinds whose fast successes must be recorded. All other samples always must be.
  KindFilter watched_kinds() const;

  // Calls `visit` for each kind of which at least half of the recent calls have missed their
  // deadlines. The arguments are the kind, its timeout, and the time of its latest miss.
  using KindVisitor = absl::FunctionRef<void(CallKind, absl::Duration, MonotonicTime)>;
  void ForEachMissingKind(MonotonicTime now, KindVisitor visit) const;

  // If nearly all calls of some kinds miss their deadlines and a queue may be the cause, returns
  // the calls in flight at which the misses began.
  std::optional<double> SuspectQueue(MonotonicTime now) const;

  // Returns true if the latest successes of some kind have only just met their deadlines, as they
  // do while a queue builds up.
  bool HasSlowedDown() const;
  // Returns true if such a kind is now missing its deadlines.
  bool HasSlowedDownToMisses(MonotonicTime now) const;
  MonotonicTime last_success_time() const { return success_time_; }

 private:
  struct Run {
    // Returns true if the calls have been missing their deadlines at `min_rate` for some time.
    bool IsMissing(double min_rate, MonotonicTime now) const;
    bool has_success() const { return first_success_time != MonotonicTime::InfiniteFuture(); }

    absl::Duration timeout;
    MonotonicTime last_time;
    double recent_calls = 0;  // These two sums decay.
    double recent_misses = 0;
    int misses = 0;
    double onset_concurrency = 0;  // The lowest among the misses.
    MonotonicTime first_miss_time = MonotonicTime::InfiniteFuture();
    MonotonicTime last_miss_time = MonotonicTime::InfinitePast();
    MonotonicTime first_success_time = MonotonicTime::InfiniteFuture();
  };

  std::map<CallKind, Run> runs_;
  CallKind timely_kind_ = {};  // These two describe the latest call that has ended a run.
  MonotonicTime timely_send_time_ = MonotonicTime::InfinitePast();
  MonotonicTime long_tail_end_time_;
  MonotonicTime success_time_ = MonotonicTime::InfinitePast();  // Latest success of any kind.
  bool awaits_success_ = false;                                 // The latest sample was a miss.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_OVERLOAD_MISS_DETECTOR_H_
