// Time limits for a client to send a request or read a response. A slow client holds memory that
// other clients may be waiting for. The limits apply to both gRPC and JSON calls.
#ifndef SYNOD_COMMON_GRPC_SLOW_CLIENTS_H_
#define SYNOD_COMMON_GRPC_SLOW_CLIENTS_H_

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>

#include "absl/status/status.h"
#include "absl/strings/str_cat.h"
#include "absl/time/time.h"
#include "common/base/monotonic_time.h"
#include "common/limits/memory_budget.h"
#include "common/net/event_loop.h"

namespace synod {

// Returns `base_timeout` plus one second per 64 KiB.
inline absl::Duration TransferTimeout(size_t bytes, absl::Duration base_timeout) {
  return base_timeout + absl::Seconds(bytes / (64 << 10));
}

// Returns the size to pass to TransferTimeout() for a response. The size is the number of bytes
// already sent plus up to 8 MiB of the unsent bytes. The timeout of a large response therefore
// grows only as long as the client keeps reading.
inline size_t BytesForTimeout(size_t response_bytes, size_t unsent_bytes) {
  constexpr size_t kMaxCountedUnsentBytes = 8 << 20;
  return response_bytes - std::min(response_bytes, unsent_bytes) +
         std::min(unsent_bytes, kMaxCountedUnsentBytes);
}

// Messages below these sizes are not charged to the shared memory budgets, because the limit on
// concurrent streams already bounds the memory that they can use. As a result, a typical call never
// has to wait for memory that a slow client is holding.
inline constexpr size_t kMinChargedRequestBytes = 4 << 10;
inline constexpr size_t kMinChargedResponseBytes = 64 << 10;

inline absl::Status RequestTooSlowError(absl::Duration timeout) {
  return absl::DeadlineExceededError(
      absl::StrCat("synod: request was not fully received within ", absl::FormatDuration(timeout)));
}

// Measures how long a call (an RPC) has been waiting for its client. If the client is slow and the
// server is short of memory, the timer evicts the call.
//
// While a call has memory reserved from a MemoryBudget, the timer checks the call once per second.
// It evicts the call if two conditions hold: the budget has run short since the previous check, and
// the call has waited for more than one second plus one second per 2 MiB of data. It spares a
// sender that has made progress since the previous check. When memory is plentiful, a reader may
// take any time, and a sender has the much longer TransferTimeout(). The call enforces that timeout
// itself, in Exchange::CheckStall().
//
// Not thread-safe. Use it only on the call's event loop.
class SlowClientTimer {
 public:
  // A request that the client is still sending, or a response that it has not finished reading.
  struct Transfer {
    // The budget that the transfer's memory is charged to. If null, the timer stops checking.
    const MemoryBudget* budget = nullptr;
    size_t bytes = 0;     // The size that the timeout is based on.
    bool exempt = false;  // If true, the call is not evicted this time but is checked again.
  };

  // The call that the timer monitors.
  class Delegate {
   public:
    virtual ~Delegate() = default;
    // Returns the transfer that the call is waiting for. The timer invokes this at each check.
    virtual Transfer PendingTransfer() const = 0;
    // Ends the call so that its memory is released. This method may destroy the timer, which has
    // already stopped.
    virtual void EvictSlowClient() = 0;
  };

  // Starts measuring the wait. The periodic checks do not start until Monitor() is called. `loop`
  // and `delegate` must outlive the timer.
  SlowClientTimer(EventLoop* loop, Delegate* delegate)
      : loop_(loop), delegate_(delegate), wait_start_time_(loop->now()) {}
  SlowClientTimer(const SlowClientTimer&) = delete;
  SlowClientTimer& operator=(const SlowClientTimer&) = delete;
  ~SlowClientTimer() {
    if (next_check_) loop_->CancelTimer(*next_check_);
  }

  // Resets elapsed() to zero. Use this when the call starts waiting for the client to send a
  // message or read a response.
  void RestartWait() {
    wait_start_time_ = loop_->now();
    received_bytes_ = 0;
  }
  // Records that a part of the request has arrived.
  void OnReceived(size_t bytes) { received_bytes_ += bytes; }
  // Returns the time since the wait started.
  absl::Duration elapsed() const { return loop_->now() - wait_start_time_; }

  // Starts or restarts the periodic checks. Earlier memory shortages are ignored. If `budget` is
  // null, stops the checks instead.
  void Monitor(const MemoryBudget* budget);
  bool is_monitoring() const { return next_check_.has_value(); }

 private:
  void Check();

  EventLoop* const loop_;
  Delegate* const delegate_;
  MonotonicTime wait_start_time_;
  std::optional<EventLoop::TimerId> next_check_;
  size_t received_bytes_ = 0;         // Since the previous check.
  uint64_t last_shortage_count_ = 0;  // MemoryBudget::shortage_count() at the previous check.
};

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_SLOW_CLIENTS_H_
