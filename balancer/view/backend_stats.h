// Per-backend statistics collected by the data plane. They are shared by all workers and by every
// View (view.h) that contains the backend, so they are kept when the View is replaced.
//
// The data plane records each attempt through an ActiveCall object. Counters that
// change on every call are sharded by worker. The other fields are written only on failures, or
// at most once per millisecond.
//
// Thread-safe. All fields are relaxed atomics, so readers may see slightly inconsistent values.
#ifndef SYNOD_BALANCER_VIEW_BACKEND_STATS_H_
#define SYNOD_BALANCER_VIEW_BACKEND_STATS_H_

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>

#include "absl/time/time.h"
#include "balancer/view/completed_calls.h"
#include "balancer/view/latency_average.h"
#include "balancer/view/sharded_counter.h"
#include "common/base/monotonic_time.h"
#include "common/etcd/methods.h"

namespace synod::balancer {

// Statistics are kept per method class (read, write, stream or member-local), because write latency
// does not predict read latency. Streams have no meaningful latency, and the number of open streams
// says nothing about the load from unary calls.
using MethodClass = etcd::MethodKind;
inline constexpr int kMethodClassCount = 4;

struct MethodClassStats {
  ShardedCounter in_flight;
  LatencyAverage latency;  // Time from the end of the request to the response headers.

  // In-flight calls that have not received response headers. The high 16 bits hold their count, and
  // the low 48 bits hold the sum of their start times in milliseconds. Sharing one word lets both
  // be read together. The mean age of these calls reveals a hung backend before any call completes.
  // nginx's `least_time inflight` uses the same idea.
  ShardedCounter awaiting_response;

  // Upper bound on MeanWait().
  static constexpr absl::Duration kMaxMeanWait = absl::Seconds(5);
  // Returns the mean age of the calls that are awaiting a response, rounded down, or zero if there
  // are no such calls.
  absl::Duration MeanWait(MonotonicTime now) const;
};

struct BackendStats {
  std::array<MethodClassStats, kMethodClassCount> by_class;
  ShardedCounter calls_total;
  std::atomic<uint64_t> failures_total{0};
  CompletedCalls completed;  // Client calls whose last attempt went to this backend.

  // Number of failures since the last success. The control plane uses it to eject failing backends.
  // Timed-out calls count as failures once the backend has not responded to any call for
  // kUnresponsiveThreshold.
  std::atomic<uint32_t> consecutive_failures{0};

  static constexpr absl::Duration kUnresponsiveThreshold = absl::Seconds(1);
  // A timed-out call counts as a failure only if it waited at least this long, so that very short
  // deadlines cannot eject a backend.
  static constexpr absl::Duration kMinCountedTimeout = absl::Milliseconds(50);
  // Start time of the first call that timed out after the backend's last response, or 0 if there is
  // no such call.
  std::atomic<int64_t> unresponsive_since_ms{0};

  MethodClassStats& ForClass(MethodClass method_class) {
    return by_class[static_cast<size_t>(method_class)];
  }

  uint32_t in_flight() const;  // Returns the total across all method classes.
};

enum class CallResult : uint8_t {
  kCompleted,         // Success, or an error of unknown origin.
  kClientError,       // The client's fault. Ignored for backend health and latency.
  kFailed,            // The backend's fault, including a failed or lost connection.
  kCancelled,         // Canceled by the balancer, or failed due to a cluster-wide problem.
  kClientCancelled,   // The client canceled the call or disconnected.
  kDeadlineExceeded,  // The client canceled the call because its deadline expired.
};

// Records one attempt in a backend's statistics. If the object is destroyed before Finish() is
// called, the attempt is recorded as kCancelled. The most recent `now` argument is used as its end
// time.
//
// Not thread-safe, but different instances may be used from different threads.
class ActiveCall {
 public:
  ActiveCall() = default;
  // Registers the call as in flight. Latency measurement begins with StartLatencyTimer().
  ActiveCall(std::shared_ptr<BackendStats> stats, MethodClass method_class);
  // Registers a call whose request is already complete.
  ActiveCall(std::shared_ptr<BackendStats> stats, MethodClass method_class, MonotonicTime now);
  ActiveCall(ActiveCall&& other) noexcept;
  ActiveCall& operator=(ActiveCall&& other) noexcept;
  ~ActiveCall();

  // Starts measuring latency. Use this method when the request is complete. Invoke it at most once,
  // and never after OnResponseStarted(). Does nothing after Finish().
  void StartLatencyTimer(MonotonicTime now);

  // Records the arrival of the response headers. For a trailers-only response, calling Finish() is
  // sufficient.
  void OnResponseStarted(MonotonicTime now);

  // Records the result and unregisters the call. Only the first Finish() has any effect.
  void Finish(CallResult result, MonotonicTime now);

 private:
  void StopLatencyTimer();
  void RecordTimeout(MonotonicTime now);

  std::shared_ptr<BackendStats> stats_;  // Null if finished or moved from.
  MethodClass method_class_ = MethodClass::kRead;
  bool timer_running_ = false;
  MonotonicTime start_time_;
  MonotonicTime last_event_time_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_VIEW_BACKEND_STATS_H_
