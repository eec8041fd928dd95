#include "services/storage/engine/shortage_waiter.h"

#include "absl/time/clock.h"
#include "common/base/io_error.h"

namespace synod::storage {
namespace {

constexpr absl::Duration kShortageRetryInterval = absl::Milliseconds(50);

}  // namespace

bool ShortageWaiter::ShouldWait(const absl::Status& status) const {
  return IsShortage(status) && is_enabled_ && keep_waiting_ && keep_waiting_();
}

absl::Status ShortageWaiter::Await(absl::Status status,
                                   absl::FunctionRef<absl::Status()> retry) const {
  if (!ShouldWait(status)) return status;
  if (logger_ != nullptr) {
    logger_->Error("cannot write the database; waiting until the cause ends")
        .AsTransition()
        .With("error", status.message());
  }
  do {
    absl::SleepFor(kShortageRetryInterval);
    status = retry();
  } while (ShouldWait(status));
  if (logger_ != nullptr && status.ok()) logger_->Info("resumed writing the database");
  return status;
}

}  // namespace synod::storage
