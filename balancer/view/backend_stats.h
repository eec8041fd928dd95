// What the data plane measures about one backend, shared by all workers and every view that holds
// the backend. Survives view changes, so that a new view does not forget.
//
// The data plane writes through ActiveCall alone: one per attempt, from the pick to its end. What
// each call changes is sharded by worker; the rest is written at failures and peaks, or once in a
// millisecond.
//
// Thread-safety: all members are relaxed atomics; readers accept slightly torn pictures.
#ifndef SYNOD_BALANCER_VIEW_BACKEND_STATS_H_
#define SYNOD_BALANCER_VIEW_BACKEND_STATS_H_

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>

#include "absl/time/time.h"
#include "balancer/view/peak_ewma.h"
#include "balancer/view/sharded_counter.h"
#include "common/etcd/methods.h"

namespace synod::balancer {

// Latency of a put says nothing about a get: one estimate each. Streams have no latency, and what
// they hold open says nothing about calls.
using MethodClass = etcd::MethodKind;
inline constexpr int kMethodClasses = 4;

struct ClassStats {
  ShardedCounter in_flight;
  PeakEwma latency;  // from the end of the request to the first response header

  // Of the calls in flight, those without a response header yet: how many (high 16 bits) and the
  // sum of their start times in milliseconds (low 48), in one word so that no reader sees one
  // without the other. Their mean age shows a hang before any call completes (the idea of nginx'
  // `inflight`).
  ShardedCounter waiting;

  // Of the waiting calls; zero when none waits, at most kMaxMeanWait, rounded down.
  static constexpr absl::Duration kMaxMeanWait = absl::Seconds(5);
  absl::Duration MeanWait(absl::Duration now) const;
};

struct BackendStats {
  std::array<ClassStats, kMethodClasses> by_class;
  ShardedCounter calls_total;
  std::atomic<uint64_t> failures_total{0};

  // Failures since the last success. Drives ejection. Calls whose deadline passed are among them
  // once the backend has answered nothing at all for kSilence.
  std::atomic<uint32_t> consecutive_failures{0};

  static constexpr absl::Duration kUnresponsiveThreshold = absl::Seconds(1);
  // An overdue call counts only if the backend had this long, however short its deadline was.
  static constexpr absl::Duration kMinTimeoutWait = absl::Milliseconds(50);
  // When the first of those calls began that were overdue since the last answer; 0: none was.
  std::atomic<int64_t> unresponsive_since_ms{0};

  ClassStats& of(MethodClass method_class) { return by_class[static_cast<size_t>(method_class)]; }

  uint32_t in_flight() const;  // of all classes
};

enum class CallResult : uint8_t {
  kCompleted,         // A success, or an error from a backend that does not say whose fault it is.
  kClientError,       // The client's fault. It says nothing about the backend's health or speed.
  kFailed,            // The backend's fault, including a refused or lost connection.
  kCancelled,         // Ended by the balancer, or failed by the cluster's fault.
  kClientCancelled,   // the client went away
  kDeadlineExceeded,  // so it did, because the call's deadline had passed
};

// One attempt at one backend. Destroying it before Finish means kCancelled at the last time told.
// Thread-safety: one owner, which may differ from other calls' owners.
class ActiveCall {
 public:
  ActiveCall() = default;
  // Counts the call in. Its latency is not measured before StartWaiting.
  ActiveCall(std::shared_ptr<BackendStats> stats, MethodClass method_class);
  // Counts in a call whose request is complete; `now` is monotonic time.
  ActiveCall(std::shared_ptr<BackendStats> stats, MethodClass method_class, absl::Duration now);
  ActiveCall(ActiveCall&& other) noexcept;
  ActiveCall& operator=(ActiveCall&& other) noexcept;
  ~ActiveCall();

  // The request is complete, so the time from now on is the backend's and not the client's. Call it
  // at most once, and not after ResponseStarted. Does nothing after Finish.
  void StartWaiting(absl::Duration now);

  // The first response header, unless it is the whole answer (trailers-only): then Finish is
  // enough.
  void ResponseStarted(absl::Duration now);

  // Counts the call out, once; later calls do nothing.
  void Finish(CallResult result, absl::Duration now);

 private:
  void StopWaiting();
  void RecordTimeout(absl::Duration now);

  std::shared_ptr<BackendStats> stats_;  // null: finished or moved from
  MethodClass method_class_ = MethodClass::kRead;
  bool waiting_ = false;
  absl::Duration started_;
  absl::Duration latest_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_VIEW_BACKEND_STATS_H_
