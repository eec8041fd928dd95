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
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/string_view.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"

namespace synod {

class DirectoryLock {
 public:
  // Locks `path` without waiting. Returns FailedPrecondition if the directory is already locked.
  // Error messages start with the path.
  static absl::StatusOr<DirectoryLock> Acquire(const std::string& path) {
    DirectoryLock lock;
    RETURN_IF_ERROR(lock.Add(path));
    return lock;
  }

  // Like Acquire(), but also locks `subdirectory` of `path` if it exists. The subdirectory may be a
  // symbolic link or a mount point, in which case a copy of `path` shares it.
  static absl::StatusOr<DirectoryLock> Acquire(const std::string& path,
                                               absl::string_view subdirectory) {
    ASSIGN_OR_RETURN(DirectoryLock lock, Acquire(path));
    const absl::Status status = lock.Add(absl::StrCat(path, "/", subdirectory));
    if (!status.ok() && !absl::IsNotFound(status)) return status;
    return lock;
  }

  DirectoryLock(DirectoryLock&& other) noexcept
      : descriptors_(std::exchange(other.descriptors_, {})) {}
  DirectoryLock& operator=(DirectoryLock&&) = delete;
  ~DirectoryLock() {
    for (const int descriptor : descriptors_) close(descriptor);
  }

 private:
  DirectoryLock() = default;

  absl::Status Add(const std::string& path) {
    const int descriptor = open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (descriptor < 0) return IoError(errno, path);
    descriptors_.push_back(descriptor);
    if (flock(descriptor, LOCK_EX | LOCK_NB) == 0) return absl::OkStatus();
    if (errno != EWOULDBLOCK) return IoError(errno, path);
    return absl::FailedPreconditionError(absl::StrCat(path, ": in use by another process"));
  }

  std::vector<int> descriptors_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_PROCESS_DIRECTORY_LOCK_H_
