// Lets tests wait for a condition instead of sleeping for a fixed time.
#ifndef SYNOD_TESTS_SUPPORT_AWAIT_H_
#define SYNOD_TESTS_SUPPORT_AWAIT_H_

#include <functional>

#include "absl/time/time.h"

namespace synod::testing {

// Polls `condition` every few milliseconds. Returns true as soon as it holds, or false once
// `timeout` has elapsed. The condition is evaluated at least once, on the calling thread.
bool Await(absl::Duration timeout, const std::function<bool()>& condition);

}  // namespace synod::testing

#endif  // SYNOD_TESTS_SUPPORT_AWAIT_H_
