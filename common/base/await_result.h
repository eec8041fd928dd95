// Starts an asynchronous operation and blocks until its callback runs. Example:
//   const Failure failure = AwaitResult<Failure>([&](auto done) { node.Read(deadline, done); });
// Do not use AwaitResult() on threads that must not block.
#ifndef SYNOD_COMMON_BASE_AWAIT_RESULT_H_
#define SYNOD_COMMON_BASE_AWAIT_RESULT_H_

#include <utility>

#include "absl/synchronization/notification.h"

namespace synod {

// Passes a completion callback to `start_operation` and returns the value passed to that callback.
// The callback must be invoked exactly once.
template <class Result, class StartOperation>
Result AwaitResult(StartOperation start_operation) {
  Result result{};
  absl::Notification done;
  start_operation([&](Result value) {
    result = std::move(value);
    done.Notify();
  });
  done.WaitForNotification();
  return result;
}

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_AWAIT_RESULT_H_
