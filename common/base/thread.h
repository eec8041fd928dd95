// Named threads.
#ifndef SYNOD_COMMON_BASE_THREAD_H_
#define SYNOD_COMMON_BASE_THREAD_H_

#include <cstddef>
#include <functional>
#include <thread>

namespace synod {

inline constexpr size_t kMaxThreadNameBytes = 15;  // See pthread_setname_np(3).

// Runs `body` on a new thread. Tools such as top and perf show `name`, which must be a string
// literal of at most kMaxThreadNameBytes. Ends the process if the system does not allow another
// thread.
std::thread StartThread(const char* name, std::function<void()> body);

// Renames the calling thread for the lifetime of the object. The threads that a library starts
// meanwhile inherit `name`.
class ScopedThreadName {
 public:
  explicit ScopedThreadName(const char* name);
  ScopedThreadName(const ScopedThreadName&) = delete;
  ScopedThreadName& operator=(const ScopedThreadName&) = delete;
  ~ScopedThreadName();

 private:
  char previous_name_[kMaxThreadNameBytes + 1] = {};
};

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_THREAD_H_
