// An LD_PRELOAD library that simulates a slow disk. The file named by the environment variable
// SLOW_DISK_FILE holds a number of milliseconds, by which every call of fdatasync() is delayed.
#include <dlfcn.h>
#include <stdlib.h>
#include <unistd.h>

#include <fstream>

extern "C" int fdatasync(int fd) {
  static const auto real_fdatasync =
      reinterpret_cast<decltype(&fdatasync)>(dlsym(RTLD_NEXT, "fdatasync"));
  const char* const file = getenv("SLOW_DISK_FILE");
  useconds_t delay_ms = 0;
  if (file != nullptr && std::ifstream(file) >> delay_ms) usleep(1000 * delay_ms);
  return real_fdatasync(fd);
}
