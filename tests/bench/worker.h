// One thread's share of a load: an event loop, its connections, and the calls in flight on them.
#ifndef SYNOD_TESTS_BENCH_WORKER_H_
#define SYNOD_TESTS_BENCH_WORKER_H_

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

#include "absl/time/time.h"
#include "common/base/clock.h"
#include "common/http/header_list.h"
#include "common/net/event_loop.h"
#include "common/tls/tls_context.h"
#include "tests/bench/client.h"
#include "tests/bench/report/histogram.h"
#include "tests/bench/schedule.h"
#include "tests/bench/workload.h"

namespace synod::bench {

struct WorkerOptions {
  std::vector<Endpoint> connections;  // one each
  TlsContext* tls = nullptr;          // for them; null: without TLS
  int in_flight = 1;                  // per connection
  absl::Duration call_timeout;
  absl::Duration measure_from;  // of the monotonic clock; what is due earlier does not count
};

class Worker final : public ClientConnection::Observer {
 public:
  // What the next call asks for; nullopt when there is nothing left to ask.
  using Source = std::function<std::optional<CallSpec>()>;

  Worker(WorkerOptions options, Schedule schedule, Source source);
  ~Worker() override;

  // Makes the calls of the schedule, and returns when the last has ended; or when there has been no
  // answer at all within the timeout of a call, which is a failure.
  void Run();

  // Calls that ended, and those of them that failed, in the warm-up too. Any thread.
  uint64_t ended() const { return ended_.load(std::memory_order_relaxed); }
  uint64_t failed() const { return failed_.load(std::memory_order_relaxed); }

  // After Run. Of the calls that succeeded, by operation.
  const std::array<Histogram, kOperations>& latency() const { return latency_; }
  const std::map<std::string, uint64_t>& failures() const { return failures_; }
  uint64_t not_started() const { return schedule_.remaining(); }

 private:
  class Slot;
  class DueTimer;
  struct DueCall {
    CallSpec draw = {};
    absl::Duration due;
  };

  void OnReady(ClientConnection* connection) override;
  void StartDue();
  // The next call if it is due by `now`.
  std::optional<DueCall> TakeDue(absl::Duration now);
  Slot* TakeIdle();
  void Finish(Slot& slot, size_t bytes, const std::string& error);
  // For a call that the server has not acted on.
  void Requeue(Slot& slot);
  // Once a second: cancels what has outlived its timeout, and ends the run when it is time.
  void Sweep();

  const WorkerOptions options_;
  const SystemClock clock_;
  Schedule schedule_;
  const Source source_;
  bool source_empty_ = false;
  EventLoop loop_;
  std::unique_ptr<DueTimer> due_timer_;
  std::vector<std::unique_ptr<ClientConnection>> connections_;
  // Of each connection, for each operation.
  std::vector<std::unique_ptr<std::array<HeaderList, kOperations>>> headers_;
  std::vector<std::unique_ptr<Slot>> slots_;
  std::deque<Slot*> idle_;            // on connections that were ready when they came here
  std::vector<Slot*> parked_;         // on others
  std::vector<DueCall> retry_queue_;  // that a connection did not take
  size_t active_ = 0;
  absl::Duration start_time_;
  std::array<Histogram, kOperations> latency_;
  std::map<std::string, uint64_t> failures_;
  std::atomic<uint64_t> ended_{0};
  std::atomic<uint64_t> failed_{0};
};

}  // namespace synod::bench

#endif  // SYNOD_TESTS_BENCH_WORKER_H_
