// Estimates how many calls one generic backend should have in flight.
//
// There is no limit until calls queue inside the backend and are about to miss their deadlines.
// From then on, Little's law gives the limit: the backend's throughput times a target latency. The
// target is somewhat above the latency of an unloaded backend, so the backend stays busy while its
// queue stays short. A backend with spare capacity responds sooner than the target, which raises
// the limit. Deadlines decide only when limiting starts, so a client with short deadlines cannot
// push the limit below the backend's capacity.
//
// A queue shows only after a few calls have completed, and a surge can bring many deadlines' worth
// of work by then. The *window* covers that time, and equals the calls that the backend has
// proven to complete within a deadline. Further calls are held back briefly, but never rejected.
//
// docs/internals/balancer-protocol.md compares this with a limit that follows only the timeouts.
//
// Source: Cardwell et al., "BBR: Congestion-Based Congestion Control", 2016.
// Deterministic and not thread-safe. All times are in seconds.
#ifndef SYNOD_BALANCER_OVERLOAD_CONCURRENCY_LIMIT_H_
#define SYNOD_BALANCER_OVERLOAD_CONCURRENCY_LIMIT_H_

#include <algorithm>
#include <cstdint>
#include <limits>
#include <optional>

#include "absl/container/flat_hash_map.h"

namespace synod::balancer {

// A call that has succeeded or has missed its deadline.
struct CallSample {
  uint8_t method = 0;
  int concurrency = 1;  // The calls in flight when this one was sent, including itself.
  double latency = 0;   // From sending the call to its response or its deadline.
  double timeout = 0;   // The client's whole timeout.
  bool timed_out = false;
  bool is_probe = false;  // See ConcurrencyLimit::OnAdmission().
};

// The current calls of a backend.
struct Demand {
  int total() const { return in_flight + queued; }

  int in_flight = 0;
  int queued = 0;  // In the balancer.
};

class ConcurrencyLimit {
 public:
  // Returns nullopt while there is no limit.
  std::optional<int> limit() const;

  // Applies while there is no limit, and only to calls with a deadline.
  int window() const;
  // Returns how long a call that began to wait at `start_time` may wait for room in the window. The
  // result can be negative, and can grow during the wait.
  double MaxHold(uint8_t method, double timeout, double start_time) const;
  // Reports that a call has been held for all of `max_hold`. Unless a call has succeeded in that
  // time, nothing will widen the window, so it opens for all of `demand`.
  void OnHoldExpired(double max_hold, Demand demand, double now);
  // Reports that a call has ended without a sample while others wait. If all calls do, as streams
  // and errors do, the window doubles in each round.
  void OnUnmeasuredCall();

  // A positive value replaces the estimate, and 0 restores it.
  void set_fixed_limit(int limit) { fixed_limit_ = limit; }

  void Record(const CallSample& sample, Demand demand, double now);
  // Must be called for each call that is sent under a limit. Returns true if the limit is currently
  // lowered in order to measure the latency of the unloaded backend.
  bool OnAdmission();
  // Reports that the limit has cost a call, which shows that the overload continues.
  void OnRejection(double now) { rejection_time_ = now; }
  // Removes an estimated limit that has not been needed for a while, and ages the window.
  void Expire(double now);
  // Lets a backend that has served no call yet start with the limit of an overloaded one.
  void StartLike(const ConcurrencyLimit& other, double now);

  bool has_samples() const { return latency_.count > 0; }
  // Returns true if the calls of `method` must count however long they last. They are slow because
  // of a queue, or they have succeeded as unary calls under a fixed limit.
  bool IsOrdinaryWork(uint8_t method) const;
  // Returns true if a timeout of a call with this concurrency is explained by the load.
  bool IsSaturated(uint8_t method, int concurrency) const;

  // Returns the mean time between two completions while the backend is at its limit.
  double CompletionInterval() const;
  // Returns the mean latency of `method` under the limit, plus a multiple of its mean deviation.
  double TimeNeeded(uint8_t method, double deviations) const;
  // Returns true if calls have just been rejected.
  bool IsShedding(double now) const { return now - rejection_time_ < 1; }
  // Returns the latency of `method` on the unloaded backend, or 0 if it is unknown.
  double UnloadedLatency(uint8_t method) const;

 private:
  // A moving average. Until it has `window` values, it is their plain mean.
  struct Average {
    void Add(double sample, double window) {
      count = std::min(count + 1, window);
      value += (sample - value) / count;
    }

    double value = 0;
    double count = 0;
  };

  // The consecutive calls of a method that took clearly longer than on the unloaded backend.
  struct Streak {
    int length = 0;
    int timeouts = 0;
    double min_latency = std::numeric_limits<double>::infinity();  // Among the successes.
    // The lowest ratio of latency to concurrency. In a queue, it is the time per call ahead.
    double min_interval = std::numeric_limits<double>::infinity();
    // The value of `min_interval` when it last fell markedly, and that call's time and concurrency.
    double level_interval = std::numeric_limits<double>::infinity();
    double level_time = 0;
    int level_concurrency = 0;
    int max_concurrency = 0;
    bool was_held = false;  // Calls have waited for the window during the streak.
  };

  struct Method {
    Average unloaded_latency;
    Average latency;
    Average deviation;           // From `latency`.
    Average prompt_concurrency;  // The concurrency of the calls that are not part of a streak.
    Average streak_length;       // Streaks occur by chance if the latency varies.
    Streak streak;
    double success_time = 0;
    int slow_unloaded_calls = 0;  // The consecutive ones that far exceed `unloaded_latency`.
  };

  const Method* FindMethod(uint8_t method) const;
  // Returns true if successful calls of `method` have shown that a queue is building up.
  bool IsQueueing(uint8_t method) const;
  void RecordSuccess(const CallSample& sample, Method& method);
  bool ShowsUnloadedLatency(const CallSample& sample);
  // Extends or ends the method's streak. Returns true if the streak proves an overload.
  static bool DetectOverload(const CallSample& sample, Demand demand, double now, Method& method);
  void Engage(double now);
  void Adjust(const CallSample& sample, double now);
  double Throughput() const { return concurrency_.value / latency_.value; }
  // Unlike the throughput, this does not depend on the mix of fast and slow methods.
  double BusySlots() const { return Throughput() * unloaded_latency_.value; }
  double TargetLatency() const;

  absl::flat_hash_map<uint8_t, Method> methods_;
  // These four describe the successful calls of all methods.
  Average concurrency_;
  Average latency_;
  Average unloaded_latency_;  // Each call contributes the value of its method.
  Average timeout_;

  // These two fade, because the backend's capacity can change.
  double peak_throughput_ = 0;
  double min_window_ = 0;
  double fade_time_ = 0;
  int unmeasured_calls_ = 0;  // Since the last sample.

  int fixed_limit_ = 0;
  double estimate_ = 0;           // 0 while there is no estimated limit.
  double recent_busy_slots_ = 0;  // Follows increases at once, and decreases slowly.
  bool has_seen_queue_ = false;   // False if only timeouts have led to the estimate.
  bool has_hung_ = false;
  int consecutive_timeouts_ = 0;
  double success_time_ = 0;
  double engage_time_ = 0;
  double rejection_time_ = -std::numeric_limits<double>::infinity();
  double cut_time_ = 0;
  double probe_time_ = 0;
  int probe_limit_ = 0;
  int remaining_probes_ = 0;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_OVERLOAD_CONCURRENCY_LIMIT_H_
