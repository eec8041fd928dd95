// Makes an asynchronous, callback-based operation blocking. Example:
//   const Failure failure = AwaitResult<Failure>([&](auto done) { node.Read(deadline, done); });
// Do not use it on threads that must not block.
#ifndef SYNOD_COMMON_SYNC_AWAIT_RESULT_H_
#define SYNOD_COMMON_SYNC_AWAIT_RESULT_H_

#include <utility>

#include "absl/synchronization/notification.h"

namespace synod {

// Calls `start_call` with a completion callback and returns the value passed to that callback. The
// callback must be invoked exactly once.
template <class Result, class StartCall>
Result AwaitResult(StartCall start_call) {
  Result result{};
  absl::Notification done;
  start_call([&](Result value) {
    result = std::move(value);
    done.Notify();
  });
  done.WaitForNotification();
  return result;
}

}  // namespace synod

#endif  // SYNOD_COMMON_SYNC_AWAIT_RESULT_H_
