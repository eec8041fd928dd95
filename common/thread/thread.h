// Named threads.
#ifndef SYNOD_COMMON_THREAD_THREAD_H_
#define SYNOD_COMMON_THREAD_THREAD_H_

#include <cstddef>
#include <functional>
#include <thread>

namespace synod {

inline constexpr size_t kMaxThreadNameBytes = 15;  // See pthread_setname_np(3).

// Runs `body` on a new thread. Tools such as top and perf show `name`, which must be a string
// literal of at most kMaxThreadNameBytes. Threads that a library starts from `body` inherit the
// name. Ends the process if the system does not allow another thread.
std::thread StartThread(const char* name, std::function<void()> body);

}  // namespace synod

#endif  // SYNOD_COMMON_THREAD_THREAD_H_
