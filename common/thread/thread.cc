#include "common/thread/thread.h"

#include <pthread.h>

#include <chrono>
#include <cstdio>
#include <cstring>
#include <system_error>
#include <utility>

#include "common/base/check.h"

namespace synod {

std::thread TryStartThread(const char* name, std::function<void()> body) {
  SYNOD_CHECK(std::strlen(name) <= kMaxThreadNameBytes) << name;
  try {
    return std::thread([name, body = std::move(body)] {
      pthread_setname_np(pthread_self(), name);
      body();
    });
  } catch (const std::system_error&) {
    return {};
  }
}

std::thread StartThread(const char* name, const std::function<void()>& body) {
  constexpr std::chrono::milliseconds kRetryInterval(50);
  std::thread thread = TryStartThread(name, body);
  if (!thread.joinable()) {
    std::fprintf(stderr,
                 "waiting to start thread %s; raise the limit on processes (ulimit -u, TasksMax or "
                 "pids.max) or on memory\n",
                 name);
  }
  while (!thread.joinable()) {
    std::this_thread::sleep_for(kRetryInterval);
    thread = TryStartThread(name, body);
  }
  return thread;
}

}  // namespace synod
