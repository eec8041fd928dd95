#include "common/thread/thread.h"

#include <pthread.h>

#include <cstring>
#include <system_error>
#include <utility>

#include "common/base/check.h"

namespace synod {

std::thread StartThread(const char* name, std::function<void()> body) {
  SYNOD_CHECK(std::strlen(name) <= kMaxThreadNameBytes) << name;
  std::thread thread;
  try {
    thread = std::thread([name, body = std::move(body)] {
      pthread_setname_np(pthread_self(), name);
      body();
    });
  } catch (const std::system_error& error) {
    SYNOD_CHECK(false) << "cannot start thread " << name << ": " << error.what()
                       << "; raise the limit on processes (ulimit -u, TasksMax or pids.max)";
  }
  return thread;
}

}  // namespace synod
