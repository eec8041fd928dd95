// An LD_PRELOAD library that simulates a slow or failing disk. It is controlled by the file that
// the environment variable SLOW_DISK_FILE names, and by files with that name and a suffix:
//
//   (none)   A number of milliseconds, by which every call of fdatasync() is delayed.
//   .fault   "EFFECT OPERATION WORD". The operation (read, write or sync) is affected on each file
//            whose path contains the word. The effect "fail" returns EIO, "full" returns ENOSPC,
//            "protect" returns EROFS, "starve" returns ENOMEM, and "block" waits until the fault is
//            removed. "medium" is a bad sector under a cached page: only direct reads fail, with
//            ENODATA, and a write to the file ends the fault.
//   .hit     Created by this library when the fault affects a call.
#include <dlfcn.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>
#include <fstream>
#include <string>
#include <system_error>

namespace {

// Returns the effect of the current fault on an operation, or an empty string.
std::string EffectOn(const char* operation, int fd) {
  static const char* const file = getenv("SLOW_DISK_FILE");
  // Signal handlers write to descriptors that are not regular files, and must not allocate.
  struct stat info;
  if (file == nullptr || fstat(fd, &info) != 0 || !S_ISREG(info.st_mode) || fd <= STDERR_FILENO)
    return "";
  const std::string fault_file = std::string(file) + ".fault";
  if (access(fault_file.c_str(), F_OK) != 0) return "";
  std::string effect, faulty_operation, word;
  if (!(std::ifstream(fault_file) >> effect >> faulty_operation >> word)) return "";
  std::error_code error;
  const auto path = std::filesystem::read_symlink("/proc/self/fd/" + std::to_string(fd), error);
  if (path.string().find(word) == std::string::npos) return "";
  if (effect == "medium" && std::string(operation) == "write") unlink(fault_file.c_str());
  if (faulty_operation != operation) return "";
  if (effect == "medium" && (fcntl(fd, F_GETFL) & O_DIRECT) == 0) return "";
  const std::ofstream hit(std::string(file) + ".hit");
  return effect;
}

// Calls the C library's function `symbol`, which `kHook` replaces, subject to the current fault.
template <auto kHook, class... Arguments>
auto CallWithFault(const char* symbol, const char* operation, int fd, Arguments... arguments) {
  static const auto real = reinterpret_cast<decltype(kHook)>(dlsym(RTLD_NEXT, symbol));
  const int saved_errno = errno;
  std::string effect;
  while ((effect = EffectOn(operation, fd)) == "block") usleep(20'000);
  errno = saved_errno;
  if (effect == "fail") errno = EIO;
  if (effect == "full") errno = ENOSPC;
  if (effect == "protect") errno = EROFS;
  if (effect == "starve") errno = ENOMEM;
  if (effect == "medium") errno = ENODATA;
  return effect.empty() ? real(fd, arguments...) : -1;
}

}  // namespace

// The C++ names differ from the symbols, because _FORTIFY_SOURCE defines some of them inline.
ssize_t Pread(int fd, void* buffer, size_t size, off_t offset) __asm__("pread");
ssize_t Pwrite(int fd, const void* buffer, size_t size, off_t offset) __asm__("pwrite");
ssize_t Write(int fd, const void* buffer, size_t size) __asm__("write");
int Fsync(int fd) __asm__("fsync");
int Fdatasync(int fd) __asm__("fdatasync");

ssize_t Pread(int fd, void* buffer, size_t size, off_t offset) {
  return CallWithFault<Pread>("pread", "read", fd, buffer, size, offset);
}

ssize_t Pwrite(int fd, const void* buffer, size_t size, off_t offset) {
  return CallWithFault<Pwrite>("pwrite", "write", fd, buffer, size, offset);
}

ssize_t Write(int fd, const void* buffer, size_t size) {
  return CallWithFault<Write>("write", "write", fd, buffer, size);
}

int Fsync(int fd) {
  return CallWithFault<Fsync>("fsync", "sync", fd);
}

int Fdatasync(int fd) {
  const char* const file = getenv("SLOW_DISK_FILE");
  useconds_t delay_ms = 0;
  if (file != nullptr && std::ifstream(file) >> delay_ms) usleep(1000 * delay_ms);
  return CallWithFault<Fdatasync>("fdatasync", "sync", fd);
}
