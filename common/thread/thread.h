// Named threads.
#ifndef SYNOD_COMMON_THREAD_THREAD_H_
#define SYNOD_COMMON_THREAD_THREAD_H_

#include <cstddef>
#include <functional>
#include <thread>

#include "absl/functional/function_ref.h"

namespace synod {

inline constexpr size_t kMaxThreadNameBytes = 15;  // See pthread_setname_np(3).

// Runs `body` on a new thread. Tools such as top and perf show `name`, which must be a string
// literal of at most kMaxThreadNameBytes. Threads that a library starts from `body` inherit the
// name. If the system does not allow another thread, the result is not joinable.
std::thread TryStartThread(const char* name, std::function<void()> body);

// Like TryStartThread(), but reports a shortage on standard error and waits until it ends. Must not
// be called on an event loop or on the path of a request.
std::thread StartThread(const char* name, const std::function<void()>& body);

// Calls `task` for each index below `count`, and returns when all calls have. The calling thread
// takes part, beside new ones up to a total of `max_threads`, as far as the system allows them.
void ParallelFor(const char* name, size_t count, size_t max_threads,
                 absl::FunctionRef<void(size_t index)> task);

}  // namespace synod

#endif  // SYNOD_COMMON_THREAD_THREAD_H_
