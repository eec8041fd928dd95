// Admits calls to one generic backend. The backend can have a fixed limit on its calls in flight,
// or an automatic one for some kinds of call (concurrency_limit.h). Calls beyond the limit wait in
// a fair queue (call_queue.h), and a call that could not finish in time is rejected.
//
// Thread-safe. A call takes no lock unless calls of its kind are slow or limited.
#ifndef SYNOD_BALANCER_OVERLOAD_BACKEND_GATE_H_
#define SYNOD_BALANCER_OVERLOAD_BACKEND_GATE_H_

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <set>

#include "absl/base/thread_annotations.h"
#include "absl/strings/string_view.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "absl/types/span.h"
#include "balancer/overload/call_queue.h"
#include "balancer/overload/call_sample.h"
#include "balancer/overload/concurrency_limit.h"
#include "common/base/monotonic_time.h"
#include "common/limits/client_id.h"
#include "common/thread/sharded_counter.h"

namespace synod::balancer {

class BackendGate {
 public:
  // How long a call without a deadline waits for room under a fixed limit.
  static constexpr absl::Duration kMaxWaitWithoutDeadline = absl::Seconds(10);

  struct Call {
    bool has_deadline() const { return timeout != absl::InfiniteDuration(); }

    absl::string_view path;
    absl::Duration timeout;  // The client's whole timeout. May be infinite.
    // When the timeout began. Without a deadline, when the attempt first waited for a limit.
    MonotonicTime start_time = {};
  };

  struct Admission {
    enum class Kind : uint8_t {
      kAdmitted,
      kQueued,
      kOverloaded,    // Rejected, because the backend completes too few calls.
      kUnresponsive,  // Rejected, and the backend completes no calls in time.
    };
    Kind kind = Kind::kAdmitted;
    // If queued, the time after which the call must leave. If rejected, the time after which it is
    // worth repeating.
    absl::Duration delay = {};
  };

  // One call's place in the queue or at the backend. It must not move until it has left.
  class Ticket {
   public:
    ClientId client;
    // Called on any thread, and under the gate's lock, when a queued call is admitted or rejected.
    std::function<void(Admission)> on_dequeued;

   private:
    friend class BackendGate;
    enum class Place : uint8_t { kNone, kQueue, kSlot };

    bool is_limited_ = false;  // Only the call's own thread uses this. The lock guards the rest.
    Place place_ = Place::kNone;
    CallQueue<Ticket>::Position position_;
    CallKind kind_ = {};
    uint64_t method_ = 0;
    absl::Duration timeout_;
    MonotonicTime start_time_;
    double concurrency_ = 0;  // See CallSample.
  };

  // An admitted call that has succeeded, or has missed its deadline without any response.
  struct Result {
    bool is_miss = false;
    absl::Duration latency;
    int concurrency = 1;  // All calls in flight when this one was sent, including itself.
  };

  // Admits the call and returns true if no limit applies to it.
  bool TryEnter(const Call& call) const { return !MayContain(limited_kinds_, call); }
  // Unless the call is rejected, it must later call Leave() or Finish(), even if on_dequeued has
  // rejected it in the meantime.
  Admission Enter(Ticket& ticket, const Call& call, MonotonicTime now);
  // For a call that has not been sent, or that says nothing about the backend's latency.
  void Leave(Ticket& ticket, MonotonicTime now);
  // Like Leave(), but also records the result. Returns true if the call has missed its deadline
  // because of the load, rather than a fault of the backend.
  bool Finish(Ticket& ticket, const Call& call, const Result& result, MonotonicTime now);

  // Must be called periodically with the gates of one pool, unless all of them are idle. A positive
  // `fixed_limit` replaces the automatic limits.
  static void UpdateAll(absl::Span<BackendGate* const> gates, int fixed_limit, MonotonicTime now);
  bool is_idle() const { return is_idle_; }

  // What a call would meet, from best to worst.
  enum class Outlook : uint8_t { kRoom, kQueue, kQueueWithoutProgress };
  Outlook OutlookFor(const Call& call) const;
  bool is_saturated() const { return is_saturated_; }  // See ConcurrencyLimit::IsSaturated().
  int limit() const { return limit_; }                 // 0 if there is none.
  int queued_calls() const { return queued_calls_.load(std::memory_order_relaxed); }
  bool has_fixed_limit() const { return has_fixed_limit_.load(std::memory_order_relaxed); }

 private:
  // The moving mean of the latency under the limit, and of the deviation from that mean.
  struct Latency {
    void Add(absl::Duration sample);

    absl::Duration mean;
    absl::Duration deviation;
    int count = 0;
  };

  static bool MayContain(const std::atomic<KindFilter>& filter, const Call& call) {
    const KindFilter kinds = filter.load(std::memory_order_relaxed);
    return kinds != KindFilter::kNone &&
           balancer::MayContain(kinds, KindOf(call.path, call.timeout));
  }

  bool IsLimited(const Call& call) const ABSL_SHARED_LOCKS_REQUIRED(mutex_);
  bool HasRoom(MonotonicTime now) const ABSL_SHARED_LOCKS_REQUIRED(mutex_);
  bool IsUnresponsive() const ABSL_SHARED_LOCKS_REQUIRED(mutex_);
  bool IsProbing() const ABSL_SHARED_LOCKS_REQUIRED(mutex_);
  // Returns how much longer the call may wait, if it should still finish with this many deviations
  // of the latency to spare.
  absl::Duration MaxWait(const Ticket& ticket, double deviations, MonotonicTime now) const
      ABSL_SHARED_LOCKS_REQUIRED(mutex_);
  // Returns the mean time until this many calls have completed at the limit.
  absl::Duration TimeToComplete(size_t calls) const ABSL_SHARED_LOCKS_REQUIRED(mutex_);
  bool ShouldRejectEarly(const Ticket& ticket, absl::Duration wait, absl::Duration max_wait,
                         MonotonicTime now) const ABSL_SHARED_LOCKS_REQUIRED(mutex_);
  Admission Reject(const Ticket& ticket, MonotonicTime now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void Admit(Ticket& ticket, MonotonicTime now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void Release(Ticket& ticket) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Admits the queued calls for which there is room, and updates the atomic fields.
  void Advance(MonotonicTime now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  ShardedCounter successes_;

  // Copies of the state below, for the calls that take no lock.
  std::atomic<KindFilter> limited_kinds_ = KindFilter::kNone;
  std::atomic<KindFilter> watched_kinds_ = KindFilter::kNone;
  std::atomic<int> limit_ = 0;
  std::atomic<int> queued_calls_ = 0;
  std::atomic<bool> is_full_ = false;
  std::atomic<bool> is_saturated_ = false;
  std::atomic<bool> is_idle_ = true;
  std::atomic<bool> has_fixed_limit_ = false;

  mutable absl::Mutex mutex_;
  int fixed_limit_ ABSL_GUARDED_BY(mutex_) = 0;
  ConcurrencyLimit automatic_ ABSL_GUARDED_BY(mutex_);
  CallQueue<Ticket> queue_ ABSL_GUARDED_BY(mutex_);
  int used_slots_ ABSL_GUARDED_BY(mutex_) = 0;
  MonotonicTime admission_time_ ABSL_GUARDED_BY(mutex_) = MonotonicTime::InfinitePast();
  MonotonicTime rejection_time_ ABSL_GUARDED_BY(mutex_) = MonotonicTime::InfinitePast();
  std::set<CallKind> rejected_kinds_ ABSL_GUARDED_BY(mutex_);  // Since the last UpdateAll().
  int consecutive_misses_ ABSL_GUARDED_BY(mutex_) = 0;
  Latency latency_ ABSL_GUARDED_BY(mutex_);                               // Covers all methods.
  std::map<uint64_t, Latency> method_latencies_ ABSL_GUARDED_BY(mutex_);  // By HashOfMethod().
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_OVERLOAD_BACKEND_GATE_H_
