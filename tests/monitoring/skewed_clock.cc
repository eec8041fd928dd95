// An LD_PRELOAD library that sets the wall clock of a process ten minutes ahead.
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

extern "C" int clock_gettime(clockid_t clock, timespec* time) {
  // The allocator reads the clock while it initializes, when it is not safe to call dlsym().
  const auto result = static_cast<int>(syscall(SYS_clock_gettime, clock, time));
  if (result == 0 && clock == CLOCK_REALTIME) time->tv_sec += 600;
  return result;
}
