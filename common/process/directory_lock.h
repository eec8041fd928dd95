// An exclusive advisory lock on a directory. The lock is held on the directory itself, so taking it
// needs no write permission and leaves no file behind. The kernel releases it if the process dies.
#ifndef SYNOD_COMMON_PROCESS_DIRECTORY_LOCK_H_
#define SYNOD_COMMON_PROCESS_DIRECTORY_LOCK_H_

#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include <cerrno>
#include <string>
#include <utility>

#include "absl/status/statusor.h"
#include "absl/strings/str_cat.h"

namespace synod {

class DirectoryLock {
 public:
  // Locks `path` without waiting. Returns FailedPrecondition if the directory is already locked.
  // Error messages start with the path.
  static absl::StatusOr<DirectoryLock> Acquire(const std::string& path) {
    DirectoryLock lock(open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    if (lock.descriptor_ >= 0 && flock(lock.descriptor_, LOCK_EX | LOCK_NB) == 0) return lock;
    if (errno != EWOULDBLOCK) return absl::ErrnoToStatus(errno, path);
    return absl::FailedPreconditionError(absl::StrCat(path, ": in use by another process"));
  }

  DirectoryLock(DirectoryLock&& other) noexcept
      : descriptor_(std::exchange(other.descriptor_, -1)) {}
  DirectoryLock& operator=(DirectoryLock&&) = delete;
  ~DirectoryLock() {
    if (descriptor_ >= 0) close(descriptor_);
  }

 private:
  explicit DirectoryLock(int descriptor) : descriptor_(descriptor) {}

  int descriptor_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_PROCESS_DIRECTORY_LOCK_H_
