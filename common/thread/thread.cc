#include "common/thread/thread.h"

#include <pthread.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdio>
#include <cstring>
#include <system_error>
#include <utility>
#include <vector>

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

void ParallelFor(const char* name, size_t count, size_t max_threads,
                 absl::FunctionRef<void(size_t index)> task) {
  std::atomic<size_t> next_index = 0;
  const auto run_tasks = [&] {
    for (size_t index = next_index++; index < count; index = next_index++) task(index);
  };
  std::vector<std::thread> threads;
  while (threads.size() + 1 < std::min(count, max_threads))
    threads.push_back(TryStartThread(name, run_tasks));
  run_tasks();
  for (std::thread& thread : threads) {
    if (thread.joinable()) thread.join();
  }
}

}  // namespace synod
