#include "services/tools/ctl/commands/atomic_file_writer.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <filesystem>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "services/storage/env.h"

namespace synod::ctl {
namespace {

// Returns Aborted if another writer has replaced the file that `fd` was opened as.
absl::Status CheckSameFile(int fd, const std::string& path) {
  struct stat opened{};
  struct stat named{};
  const bool exists = fstat(fd, &opened) == 0 && stat(path.c_str(), &named) == 0;
  if (!exists && errno != ENOENT) return IoError(errno, "cannot stat " + path);
  if (exists && opened.st_ino == named.st_ino) return absl::OkStatus();
  return absl::AbortedError(path +
                            " was replaced by another process; run one command per file at a time");
}

}  // namespace

AtomicFileWriter::AtomicFileWriter(std::string path)
    : path_(std::move(path)), temp_path_(path_ + ".part") {}

AtomicFileWriter::~AtomicFileWriter() {
  if (fd_ < 0) return;
  if (CheckSameFile(fd_, temp_path_).ok()) unlink(temp_path_.c_str());
  close(fd_);
}

absl::Status AtomicFileWriter::Create() {
  std::error_code ignored;
  const auto file_status = std::filesystem::status(path_, ignored);
  if (std::filesystem::exists(file_status) && !std::filesystem::is_regular_file(file_status)) {
    return absl::InvalidArgumentError(
        absl::StrCat(path_, " exists and is not a regular file; choose another path"));
  }
  if (fd_ >= 0) close(fd_);
  fd_ = -1;
  if (!cleanup_) cleanup_.emplace(temp_path_);
  // A leftover file might be readable by other users.
  if (unlink(temp_path_.c_str()) != 0 && errno != ENOENT) return IoError("create");
  fd_ = open(temp_path_.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
  return fd_ >= 0 ? absl::OkStatus() : IoError("create");
}

absl::Status AtomicFileWriter::Write(absl::string_view bytes) {
  while (!bytes.empty()) {
    const ssize_t n = write(fd_, bytes.data(), bytes.size());
    if (n < 0 && errno == EINTR) continue;
    if (n <= 0) return IoError("write");
    bytes.remove_prefix(static_cast<size_t>(n));
    dirty_bytes_ += static_cast<size_t>(n);
  }

  // This call starts to write the new pages, so that the final fsync has little left to do, and
  // leaves errors to that fsync. It also frees the pages that are on the disk by now. A large
  // snapshot would otherwise evict the files of a member on the same machine.
  constexpr size_t kWritebackBytes = 8 << 20;
  if (dirty_bytes_ >= kWritebackBytes) {
    posix_fadvise(fd_, 0, 0, POSIX_FADV_DONTNEED);
    dirty_bytes_ = 0;
  }
  return absl::OkStatus();
}

absl::Status AtomicFileWriter::FinishAs(const std::string& path) {
  if (fsync(fd_) != 0) return IoError("sync");
  RETURN_IF_ERROR(CheckSameFile(fd_, temp_path_));
  if (std::rename(temp_path_.c_str(), path.c_str()) != 0) return IoError("rename");
  close(std::exchange(fd_, -1));
  cleanup_.reset();
  // The rename is not durable until the directory is synced.
  return storage::Env::Posix()->SyncDir(directory());
}

std::string AtomicFileWriter::directory() const {
  const std::filesystem::path dir = std::filesystem::path(temp_path_).parent_path();
  return dir.empty() ? "." : dir.string();
}

absl::Status AtomicFileWriter::IoError(absl::string_view operation) const {
  const int error = errno;
  const absl::Status status =
      absl::ErrnoToStatus(error, absl::StrCat("cannot ", operation, " ", temp_path_));
  if (error != ENOSPC && error != EDQUOT) return status;
  return {status.code(), absl::StrCat(status.message(), "; free up space, or keep fewer backups")};
}

}  // namespace synod::ctl
