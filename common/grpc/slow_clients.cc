#include "common/grpc/slow_clients.h"

#include <utility>

namespace synod {
namespace {

constexpr absl::Duration kSlowClientCheckInterval = absl::Seconds(1);

// Progress per check that spares a sender. A link of 10 Mbit/s gives this to 75 uploads.
constexpr size_t kMinProgressBytes = 16 << 10;

absl::Duration TransferTimeoutUnderPressure(size_t bytes) {
  return absl::Seconds(1) + absl::Seconds(1) * bytes / (2 << 20);  // 1 s, plus 1 s per 2 MiB.
}

}  // namespace

void SlowClientTimer::Monitor(const MemoryBudget* budget) {
  if (next_check_) loop_->CancelTimer(*next_check_);
  next_check_.reset();
  if (budget == nullptr) return;
  last_shortage_count_ = budget->shortage_count();
  next_check_ = loop_->AddTimer(kSlowClientCheckInterval, [this] { Check(); });
}

void SlowClientTimer::Check() {
  next_check_.reset();
  const Transfer transfer = delegate_->PendingTransfer();
  if (transfer.budget == nullptr) return;
  const bool has_progressed = std::exchange(received_bytes_, 0) >= kMinProgressBytes;
  const bool is_slow = !transfer.exempt && !has_progressed &&
                       elapsed() >= TransferTimeoutUnderPressure(transfer.bytes);
  const bool had_shortage = transfer.budget->shortage_count() != last_shortage_count_;
  if (is_slow && had_shortage) return delegate_->EvictSlowClient();
  Monitor(transfer.budget);
}

}  // namespace synod
