// Measures how long a call has been waiting for its client, and evicts the call if the client is
// slow while other clients are short of memory. gRPC calls and JSON calls both use this timer.
//
// While a call holds memory from a budget, the timer checks the call once per second. The call is
// evicted if the budget has had a shortage since the previous check and the client has taken longer
// than one second plus one second per 2 MiB. Without a shortage, only the much longer
// TransferTimeout() applies, which the call enforces in Exchange::CheckStall().
//
// Thread safety: none; the call's event loop owns it.
#ifndef SYNOD_COMMON_GRPC_SLOW_CLIENT_TIMER_H_
#define SYNOD_COMMON_GRPC_SLOW_CLIENT_TIMER_H_

#include <cstddef>
#include <cstdint>
#include <optional>

#include "absl/time/time.h"
#include "common/limits/memory_budget.h"
#include "common/net/event_loop.h"

namespace synod {

class SlowClientTimer {
 public:
  // A request that the client is still sending, or a response that it has not finished reading.
  struct Transfer {
    // The budget that the transfer holds memory from. Null stops the checks.
    const MemoryBudget* budget = nullptr;
    size_t bytes = 0;     // The size that the timeout is based on.
    bool exempt = false;  // If true, this check does not evict the call, but the checks continue.
  };

  // The call that the timer monitors.
  class Delegate {
   public:
    virtual ~Delegate() = default;
    // Returns the transfer that the call is waiting for. Called at each check.
    virtual Transfer PendingTransfer() const = 0;
    // Ends the call to release its memory. The checks have stopped. May destroy the timer.
    virtual void EvictSlowClient() = 0;
  };

  // The wait starts now, without checks. `loop` and `delegate` must outlive the timer.
  SlowClientTimer(EventLoop* loop, Delegate* delegate)
      : loop_(loop), delegate_(delegate), wait_start_time_(loop->now()) {}
  SlowClientTimer(const SlowClientTimer&) = delete;
  SlowClientTimer& operator=(const SlowClientTimer&) = delete;
  ~SlowClientTimer() {
    if (next_check_) loop_->CancelTimer(*next_check_);
  }

  // Records that the call starts waiting for the client to send a message or read a response.
  void RestartWait() { wait_start_time_ = loop_->now(); }
  // Returns the time since the wait started.
  absl::Duration elapsed() const { return loop_->now() - wait_start_time_; }

  // Starts or restarts the checks. Earlier shortages of `budget` are ignored. If `budget` is null,
  // stops the checks instead.
  void Monitor(const MemoryBudget* budget);
  bool is_monitoring() const { return next_check_.has_value(); }

 private:
  void Check();

  EventLoop* const loop_;
  Delegate* const delegate_;
  absl::Duration wait_start_time_;
  std::optional<EventLoop::TimerId> next_check_;
  uint64_t last_shortage_count_ = 0;  // MemoryBudget::shortage_count() at the previous check.
};

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_SLOW_CLIENT_TIMER_H_
