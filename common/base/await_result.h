// Waits for a call that answers by a callback:
//   const Failure failure = AwaitResult<Failure>([&](auto done) { node.Read(deadline, done); });
// Not for threads that must not block.
#ifndef SYNOD_COMMON_BASE_AWAIT_RESULT_H_
#define SYNOD_COMMON_BASE_AWAIT_RESULT_H_

#include <utility>

#include "absl/synchronization/notification.h"

namespace synod {

// What `done`, which `begin` is given and which must run once, is called with.
template <class Result, class Begin>
Result AwaitResult(Begin begin) {
  Result result{};
  absl::Notification done;
  begin([&](Result value) {
    result = std::move(value);
    done.Notify();
  });
  done.WaitForNotification();
  return result;
}

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_AWAIT_RESULT_H_
