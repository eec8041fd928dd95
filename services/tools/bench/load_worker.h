// A LoadWorker generates load on a single thread. It owns an event loop, a set of connections and
// the calls in flight on those connections.
#ifndef SYNOD_SERVICES_TOOLS_BENCH_LOAD_WORKER_H_
#define SYNOD_SERVICES_TOOLS_BENCH_LOAD_WORKER_H_

#include <array>
#include <atomic>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/clock.h"
#include "common/base/random.h"
#include "common/http/header_list.h"
#include "common/net/event_loop.h"
#include "common/tls/tls_context.h"
#include "services/tools/bench/client.h"
#include "services/tools/bench/histogram.h"
#include "services/tools/bench/revision_table.h"
#include "services/tools/bench/schedule.h"
#include "services/tools/bench/workload.h"

namespace synod::bench {

struct LoadWorkerOptions {
  std::vector<Endpoint> connections;  // One entry per connection.
  TlsContext* tls = nullptr;          // Null disables TLS.
  int in_flight_per_connection = 1;
  absl::Duration call_timeout;
  MonotonicTime measurement_start;     // Time at which the warm-up ends.
  RevisionTable* revisions = nullptr;  // Required for Operation::kKubernetes.
};

class LoadWorker final : public PersistentConnection::Observer {
 public:
  // Returns the next call to make, or nullopt if there are no more calls.
  using CallSource = std::function<std::optional<CallSpec>()>;

  LoadWorker(LoadWorkerOptions options, Schedule schedule, CallSource source);
  ~LoadWorker() override;

  // Runs the schedule and returns when the last call has ended. If no call completes within the
  // first `call_timeout` of the run, records a failure and returns early. A shorter run that never
  // connects records the same failure.
  void Run();

  // These methods return the number of completed and failed calls, including calls made during the
  // warm-up. An update that ends in a conflict counts as neither. The methods are thread-safe.
  uint64_t completed_calls() const { return completed_calls_.load(std::memory_order_relaxed); }
  uint64_t failed_calls() const { return failed_calls_.load(std::memory_order_relaxed); }
  // Returns the latencies of the calls that have succeeded since this method last ran. Thread-safe.
  Histogram TakeRecentLatency();

  // These results are valid after Run() returns. latency() covers successful calls and is indexed
  // by operation. failures() counts calls by error message. skipped_calls() counts the scheduled
  // calls that were never started.
  const std::array<Histogram, kOperationCount>& latency() const { return latency_; }
  const std::map<std::string, uint64_t>& failures() const { return failures_; }
  uint64_t skipped_calls() const { return schedule_.remaining_calls(); }
  uint64_t conflicts() const { return conflicts_; }
  // Returns the total size of the values that were written, including those of the warm-up.
  uint64_t put_bytes() const { return put_bytes_; }

 private:
  class CallSlot;  // Runs one call at a time on a fixed connection.
  class DueTimer;  // Wakes the event loop when the next call is due.
  struct DueCall {
    CallSpec spec = {};
    MonotonicTime due_time;
  };

  void OnReady(PersistentConnection* connection) override;
  void StartDueCalls();
  // Returns the next call if it is due at `now`.
  std::optional<DueCall> TakeDueCall(MonotonicTime now);
  CallSlot* TakeIdleSlot();
  void Finish(CallSlot& slot, size_t response_bytes, const std::string& error);
  void RecordOutcome(const CallSlot& slot, size_t response_bytes, std::string error);
  // Schedules a retry of a call that the server did not process.
  void Requeue(CallSlot& slot);
  // Runs once per second. Cancels calls that have timed out and stops the loop when the run is
  // over.
  void CheckTimeouts();

  const LoadWorkerOptions options_;
  const SystemClock clock_;
  Schedule schedule_;
  const CallSource source_;
  bool source_exhausted_ = false;
  EventLoop loop_;
  std::unique_ptr<DueTimer> due_timer_;
  std::vector<std::unique_ptr<PersistentConnection>> connections_;
  // Request headers, indexed by connection and then by operation.
  std::vector<std::unique_ptr<std::array<HeaderList, kOperationCount>>> headers_;
  std::vector<std::unique_ptr<CallSlot>> slots_;
  std::deque<CallSlot*> idle_slots_;           // Free slots whose connection was last seen ready.
  std::vector<CallSlot*> disconnected_slots_;  // Free slots waiting for their connection.
  std::vector<DueCall> retry_queue_;           // Calls that the server did not process.
  size_t active_call_count_ = 0;
  MonotonicTime start_time_;
  std::array<Histogram, kOperationCount> latency_;
  std::map<std::string, uint64_t> failures_;
  std::atomic<uint64_t> completed_calls_{0};
  std::atomic<uint64_t> failed_calls_{0};
  uint64_t conflicts_ = 0;
  uint64_t put_bytes_ = 0;
  Random value_random_{RandomNumber()};
  absl::Mutex mutex_;
  Histogram recent_latency_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::bench

#endif  // SYNOD_SERVICES_TOOLS_BENCH_LOAD_WORKER_H_
