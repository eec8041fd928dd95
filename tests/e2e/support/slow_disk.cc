// An LD_PRELOAD library that simulates a slow disk. The file named by the environment variable
// SLOW_DISK_FILE holds a number of milliseconds, by which every call of fdatasync() is delayed.
// While a file with that name and the suffix ".stuck" exists, pread() blocks on each file whose
// path contains the word in it.
#include <dlfcn.h>
#include <stdlib.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <string>
#include <system_error>

extern "C" int fdatasync(int fd) {
  static const auto real_fdatasync =
      reinterpret_cast<decltype(&fdatasync)>(dlsym(RTLD_NEXT, "fdatasync"));
  const char* const file = getenv("SLOW_DISK_FILE");
  useconds_t delay_ms = 0;
  if (file != nullptr && std::ifstream(file) >> delay_ms) usleep(1000 * delay_ms);
  return real_fdatasync(fd);
}

namespace {

bool IsStuck(int fd) {
  const char* const file = getenv("SLOW_DISK_FILE");
  std::string word;
  if (file == nullptr || !(std::ifstream(std::string(file) + ".stuck") >> word)) return false;
  std::error_code error;
  const auto path = std::filesystem::read_symlink("/proc/self/fd/" + std::to_string(fd), error);
  return path.string().find(word) != std::string::npos;
}

}  // namespace

// The C++ name differs from the symbol, because _FORTIFY_SOURCE defines pread() inline.
ssize_t StuckRead(int fd, void* buffer, size_t size, off_t offset) __asm__("pread");
ssize_t StuckRead(int fd, void* buffer, size_t size, off_t offset) {
  static const auto real_pread = reinterpret_cast<decltype(&StuckRead)>(dlsym(RTLD_NEXT, "pread"));
  while (IsStuck(fd)) usleep(20'000);
  return real_pread(fd, buffer, size, offset);
}
