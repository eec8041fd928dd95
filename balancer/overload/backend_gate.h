// Admits calls to one generic backend. While the backend has a limit (concurrency_limit.h), further
// calls wait in a fair queue (call_queue.h), and a call that could not finish in time is rejected.
// Otherwise, only the calls that exceed the backend's window wait there, and none is rejected.
//
// Thread-safe. While no call has to wait, a call takes no lock, unless it is one of the few that
// are sampled.
#ifndef SYNOD_BALANCER_OVERLOAD_BACKEND_GATE_H_
#define SYNOD_BALANCER_OVERLOAD_BACKEND_GATE_H_

#include <algorithm>
#include <array>
#include <atomic>
#include <cstdint>
#include <functional>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "balancer/overload/call_queue.h"
#include "balancer/overload/concurrency_limit.h"
#include "common/base/monotonic_time.h"
#include "common/limits/client_id.h"
#include "common/thread/sharded_counter.h"

namespace synod::balancer {

class BackendGate {
 public:
  // A call without a deadline is treated as if it had this timeout.
  static constexpr absl::Duration kImpliedTimeout = absl::Seconds(10);

  // One call's place in the queue or at the backend. It must not move until it has left.
  class Ticket {
   public:
    ClientId client;
    // Called on any thread, and under the gate's lock, when a queued call is admitted.
    std::function<void()> on_admitted;

   private:
    friend class BackendGate;
    CallQueue<Ticket>::Position position_;
    int concurrency_ = 0;  // See CallSample. 0 until the call is admitted.
    bool is_probe_ = false;
  };

  struct Call {
    uint8_t method;
    absl::Duration timeout;  // The client's whole timeout. May be infinite.
    // For Enter(), the part of the timeout that has passed. For Finish(), the time at the backend.
    absl::Duration elapsed;
    absl::Duration queued = {};  // For Enter(), the part of `elapsed` that was spent in queues.
  };

  struct Admission {
    enum class Kind : uint8_t { kAdmitted, kQueued, kRejected };
    Kind kind = Kind::kAdmitted;
    // If queued, the time after which the call must leave. If rejected, the time after which it is
    // worth repeating.
    absl::Duration delay = {};
  };

  enum class Result : uint8_t { kSucceeded, kTimedOut, kOverload };

  // Admits the call and returns true if the backend has no limit, and its window has room.
  bool TryEnter(Ticket& ticket, absl::Duration timeout) {
    const int calls = in_flight();
    if (calls >= window_.load(std::memory_order_relaxed) &&
        (is_limited() || timeout != absl::InfiniteDuration()))
      return false;
    Count(ticket, calls);
    return true;
  }
  // Unless the call is rejected, it must later call LeaveQueue(), Leave() or Finish().
  Admission Enter(Ticket& ticket, const Call& call, MonotonicTime now);
  // For a call that was queued and has not been sent. It may have been admitted in the meantime.
  void LeaveQueue(Ticket& ticket);
  // For an admitted call that says nothing about the backend's latency.
  void Leave();
  // Like Leave(), but also records the call. Returns kOverload if it has timed out because of the
  // load, rather than a fault of the backend.
  Result Finish(const Ticket& ticket, const Call& call, Result result, MonotonicTime now);

  // Returns true if a call should end with Finish().
  bool WantsSample(MonotonicTime now) const {
    return is_queueing() || absl::ToInt64Milliseconds(now.SinceOrigin()) >= next_sample_ms_;
  }

  // Must be called periodically. A positive `fixed_limit` replaces the estimated one.
  void Update(int fixed_limit, MonotonicTime now);
  // See ConcurrencyLimit::StartLike().
  void StartLike(const BackendGate& other, MonotonicTime now);

  bool is_limited() const { return limit() != 0; }
  int limit() const { return limit_.load(std::memory_order_relaxed); }  // 0 if there is none.
  bool has_fixed_limit() const { return has_fixed_limit_; }
  // See ConcurrencyLimit::IsOrdinaryWork().
  bool IsOrdinaryWork(uint8_t method) const { return ordinary_methods_[method]; }
  // Returns the expected wait under the limit in microseconds, or 0 if there is room. The window
  // does not count, because a brief hold is no reason to override the policy.
  uint32_t backlog() const { return backlog_.load(std::memory_order_relaxed); }

 private:
  // A queued call is counted by one thread and ends on another, so only the signed sum is valid.
  int in_flight() const { return static_cast<int>(in_flight_.Sum()); }
  bool is_queueing() const { return is_queueing_.load(std::memory_order_relaxed); }
  void Count(Ticket& ticket, int other_calls) {
    in_flight_.Add(1);
    ticket.concurrency_ = std::max(1, other_calls + 1);
    ticket.is_probe_ = false;
  }
  // The part of Enter() for a call that exceeds the window.
  Admission Hold(Ticket& ticket, const Call& call, double now)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  Admission Enqueue(Ticket& ticket, double max_wait) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void Admit(Ticket& ticket) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  Demand demand() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    return {in_flight(), static_cast<int>(queue_.size())};
  }
  bool HasRoom() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Admits the queued calls for which there is room, and updates the atomic fields.
  void Advance() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  ShardedCounter in_flight_;
  std::atomic<int> limit_ = 0;
  std::atomic<int> window_ = ConcurrencyLimit().window();  // INT_MIN while there is a limit.
  std::atomic<uint32_t> backlog_ = 0;
  std::atomic<int64_t> next_sample_ms_ = 0;
  std::atomic<bool> is_queueing_ = false;  // There is a limit, or calls wait for the window.
  std::atomic<bool> has_fixed_limit_ = false;
  std::array<std::atomic<bool>, 256> ordinary_methods_ = {};

  mutable absl::Mutex mutex_;
  ConcurrencyLimit estimator_ ABSL_GUARDED_BY(mutex_);
  CallQueue<Ticket> queue_ ABSL_GUARDED_BY(mutex_);
  int sample_count_ ABSL_GUARDED_BY(mutex_) = 0;
  int64_t batch_start_ms_ ABSL_GUARDED_BY(mutex_) = 0;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_OVERLOAD_BACKEND_GATE_H_
