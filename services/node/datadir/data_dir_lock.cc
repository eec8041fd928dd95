#include "services/node/datadir/data_dir_lock.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <utility>

#include "absl/cleanup/cleanup.h"
#include "absl/strings/str_cat.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "services/node/datadir/file_names.h"

namespace synod::datadir {
namespace {

absl::Status InUseError(const std::string& dir) {
  return absl::FailedPreconditionError(absl::StrCat(dir, ": in use by another process"));
}

struct flock WholeFile(int16_t type) {
  struct flock range{};
  range.l_type = type;
  range.l_whence = SEEK_SET;
  return range;
}

}  // namespace

// The file is addressed through its directory's descriptor, because the holder may move log/.
class DataDirLock::LockFile {
 public:
  explicit LockFile(std::string dir) : dir_(std::move(dir)) {}
  LockFile(const LockFile&) = delete;
  LockFile& operator=(const LockFile&) = delete;
  ~LockFile() {
    if (must_remove_) unlinkat(directory_, kLockFile, 0);
    if (file_ >= 0) close(file_);
    if (directory_ >= 0) close(directory_);
  }

  // Succeeds without a lock if the directory is absent, or the file in Mode::kExisting.
  absl::Status Lock(Mode mode) {
    directory_ = open(dir_.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (directory_ < 0) return errno == ENOENT ? absl::OkStatus() : IoError(errno, dir_);

    struct flock range = WholeFile(F_WRLCK);
    bool is_new = false;
    file_ = Open(O_RDWR);
    if (file_ < 0 && mode == Mode::kCreate && errno == ENOENT) {
      is_new = true;
      file_ = Open(O_RDWR | O_CREAT);
    } else if (file_ < 0 && mode == Mode::kExisting &&
               ClassifyErrno(errno) == IoErrorClass::kPermission) {
      range = WholeFile(F_RDLCK);
      file_ = Open(O_RDONLY);
    }
    if (file_ < 0)
      return mode == Mode::kExisting && errno == ENOENT ? absl::OkStatus() : IoError(errno, path_);

    // Unlike F_SETLK, this lock also excludes other threads, and survives the close() below.
    if (fcntl(file_, F_OFD_SETLK, &range) != 0)
      return errno == EAGAIN || errno == EACCES ? InUseError(dir_) : IoError(errno, path_);
    RETURN_IF_ERROR(CheckNotReplaced());
    must_remove_ = is_new;
    return absl::OkStatus();
  }

  void SetKeep(bool keep) { must_remove_ = !keep && file_ >= 0; }

 private:
  int Open(int flags) const { return openat(directory_, kLockFile, flags | O_CLOEXEC, 0600); }

  // The previous holder may have removed the file after Lock() opened it. NFS revalidates a name on
  // open(), but not on stat().
  absl::Status CheckNotReplaced() const {
    const int current = Open(O_RDONLY);
    if (current < 0) return errno == ENOENT ? InUseError(dir_) : IoError(errno, path_);
    const absl::Cleanup close_file = [current] { close(current); };
    struct stat locked{};
    struct stat named{};
    if (fstat(file_, &locked) != 0 || fstat(current, &named) != 0) return IoError(errno, path_);
    return locked.st_ino == named.st_ino ? absl::OkStatus() : InUseError(dir_);
  }

  const std::string dir_;
  const std::string path_ = absl::StrCat(dir_, "/", kLockFile);
  int directory_ = -1;
  int file_ = -1;
  bool must_remove_ = false;
};

absl::StatusOr<DataDirLock> DataDirLock::Acquire(const std::string& path, Mode mode) {
  ASSIGN_OR_RETURN(DirectoryLock directories, DirectoryLock::Acquire(path, kLogDir));
  DataDirLock lock(std::move(directories));
  for (const std::string& dir : {path, LogDirOf(path)})
    RETURN_IF_ERROR(lock.files_.emplace_back(std::make_unique<LockFile>(dir))->Lock(mode));
  return lock;
}

DataDirLock::DataDirLock(DirectoryLock directories) : directories_(std::move(directories)) {}
DataDirLock::DataDirLock(DataDirLock&& other) noexcept = default;
DataDirLock::~DataDirLock() = default;

void DataDirLock::SetKeepFiles(bool keep) {
  for (const auto& file : files_) file->SetKeep(keep);
}

}  // namespace synod::datadir
