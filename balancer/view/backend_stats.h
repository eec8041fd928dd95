// Per-backend statistics collected by the data plane. They are shared by all workers and by every
// View (view.h) that contains the backend, so they are kept when the View is replaced.
//
// The data plane records each attempt through an ActiveCall object. Counters that
// change on every call are sharded by worker. The other fields are written only on failures, or
// by the control plane.
//
// Thread-safe. Readers may see slightly inconsistent values.
#ifndef SYNOD_BALANCER_VIEW_BACKEND_STATS_H_
#define SYNOD_BALANCER_VIEW_BACKEND_STATS_H_

#include <algorithm>
#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <utility>

#include "absl/time/time.h"
#include "balancer/overload/backend_gate.h"
#include "balancer/view/call_samples.h"
#include "balancer/view/completed_calls.h"
#include "balancer/view/failed_keys.h"
#include "common/base/monotonic_time.h"
#include "common/etcd/methods.h"
#include "common/thread/sharded_counter.h"

namespace synod::balancer {

// Statistics are kept per method class (read, write, stream or member-local), because write latency
// does not predict read latency. Streams have no meaningful latency, and the number of open streams
// says nothing about the load from unary calls.
using MethodClass = etcd::MethodKind;
inline constexpr int kMethodClassCount = 4;

struct MethodClassStats {
  ShardedCounter in_flight;
  std::atomic<int64_t> last_success_second{-1};  // On the monotonic clock. -1 if there was none.

  // The control plane sets the remaining fields (control/core/scoring.h).

  // The expected time per call in flight, relative to the pool. Includes a penalty for errors.
  std::atomic<double> cost{1};
  std::atomic<double> mean_latency_seconds{0};  // 0 if unknown.
  // Calls in `in_flight` that started before their method was known to be long-lived.
  std::atomic<int> long_lived_calls{0};
};

// The load that a backend reports about itself.
struct LoadReport {
  double requests_per_second = 0;
  double errors_per_second = 0;
  double utilization = 0;
};

// Passes one report at a time from the workers to the control plane.
class LoadReportSlot {
 public:
  // Lets a worker skip parsing while the previous report has not been taken.
  bool is_empty() const { return is_empty_; }
  void Put(const LoadReport& report) { Exchange(report); }
  std::optional<LoadReport> Take() { return Exchange(std::nullopt); }

 private:
  std::optional<LoadReport> Exchange(std::optional<LoadReport> report) {
    const std::lock_guard lock(mutex_);
    is_empty_ = !report;
    return std::exchange(report_, report);
  }

  std::mutex mutex_;
  std::optional<LoadReport> report_;
  std::atomic<bool> is_empty_{true};
};

struct BackendStats {
  std::array<MethodClassStats, kMethodClassCount> by_class;
  ShardedCounter calls_total;
  std::atomic<uint64_t> failures_total{0};
  CompletedCalls completed;  // Client calls whose last attempt went to this backend.
  CallSamples samples;
  FailedKeys failed_keys;
  BackendGate gate;                     // Used only in generic mode.
  LoadReportSlot load_report;           // Used only in generic mode.
  std::atomic<int> unscored_errors{0};  // Server errors that `cost` does not reflect yet.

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

  // Returns the number of calls that a new call competes with. A recent error counts as a call in
  // flight, because a backend that fails quickly would otherwise appear idle. So does a queued
  // call, because a limit would otherwise make its backend attract more calls.
  int Load(MethodClass method_class) {
    const MethodClassStats& stats = ForClass(method_class);
    return std::max(0, static_cast<int>(stats.in_flight.Sum()) - stats.long_lived_calls) +
           unscored_errors + gate.queued_calls();
  }

  uint32_t in_flight() const;  // Returns the total across all method classes.
};

enum class CallResult : uint8_t {
  kCompleted,         // Success.
  kClientError,       // The client's fault. Ignored for backend health and latency.
  kServerError,       // The backend's fault only if other backends return fewer such errors.
  kFailed,            // The backend's fault, including a failed or lost connection.
  kCancelled,         // Canceled by the balancer, or failed due to a cluster-wide problem.
  kClientCancelled,   // The client canceled the call or disconnected.
  kDeadlineExceeded,  // The client canceled the call because its deadline expired.
};

// Records one attempt in a backend's statistics. If the object is destroyed before Finish() is
// called, the attempt is recorded as kCancelled.
//
// Not thread-safe, but different instances may be used from different threads.
class ActiveCall {
 public:
  ActiveCall() = default;
  // Registers the call as in flight. Latency measurement begins with StartLatencyTimer().
  ActiveCall(std::shared_ptr<BackendStats> stats, MethodClass method_class, MethodId method,
             absl::string_view hash_key = {});
  ActiveCall(ActiveCall&& other) noexcept;
  ActiveCall& operator=(ActiveCall&& other) noexcept;
  ~ActiveCall();

  // Starts measuring latency. Use this method when the request is complete, so that a client cannot
  // make a backend appear slow by sending slowly. Invoke it at most once, and never after
  // OnResponseStarted(). Does nothing after Finish().
  void StartLatencyTimer(MonotonicTime now);

  // Records the arrival of response data. The first call stops the latency timer.
  void OnResponseStarted(MonotonicTime now);

  int concurrency() const { return concurrency_; }  // BackendStats::Load(), including this call.
  bool is_finished() const { return stats_ == nullptr; }

  // Reports a failure of this call. Returns false if it only repeats a failure of the same hash
  // key, which must not count against the backend. Precondition: !is_finished().
  bool IsNewFailure();

  // Records the result and unregisters the call. Only the first Finish() has any effect.
  void Finish(CallResult result, MonotonicTime now);

 private:
  // Updates the fields that decide whether the backend is ejected or considered stalled.
  void RecordHealth(CallResult result, absl::Duration elapsed, MonotonicTime now);
  void RecordTimeout(MonotonicTime now);

  std::shared_ptr<BackendStats> stats_;  // Null if finished or moved from.
  MethodClass method_class_ = MethodClass::kRead;
  MethodId method_ = MethodId::kOther;
  int concurrency_ = 1;
  std::optional<size_t> key_hash_;
  std::optional<MonotonicTime> start_time_;
  std::optional<MonotonicTime> response_time_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_VIEW_BACKEND_STATS_H_
