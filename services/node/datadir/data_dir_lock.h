// Keeps other processes out of a data directory, also across the clients of a network file system.
//
// A DirectoryLock alone is not enough, because NFS does not forward the lock of a directory to the
// server. This class therefore adds an fcntl lock on the file LOCK, both in the data directory and
// in log/, which copies of the directory may share. The DirectoryLock remains, because it needs no
// file.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_NODE_DATADIR_DATA_DIR_LOCK_H_
#define SYNOD_SERVICES_NODE_DATADIR_DATA_DIR_LOCK_H_

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "common/process/directory_lock.h"

namespace synod::datadir {

inline constexpr char kLockFile[] = "LOCK";

class DataDirLock {
 public:
  enum class Mode : uint8_t {
    kCreate,  // Creates missing lock files. Required for writing to the directory.
    // Locks only the files that exist, which needs neither space nor write permission. It creates
    // and modifies nothing, and still fails if a node is running.
    kExisting,
  };

  // Locks the directory without waiting. Returns FailedPrecondition without an IoErrorClass if it
  // is in use. Error messages start with the path.
  static absl::StatusOr<DataDirLock> Acquire(const std::string& path, Mode mode = Mode::kCreate);

  DataDirLock(DataDirLock&& other) noexcept;
  DataDirLock& operator=(DataDirLock&&) = delete;
  ~DataDirLock();

  // Sets whether the lock files outlast this object. By default, only those that already existed
  // do. Precondition: the mode is kCreate.
  void SetKeepFiles(bool keep);

 private:
  class LockFile;

  explicit DataDirLock(DirectoryLock directories);

  DirectoryLock directories_;
  std::vector<std::unique_ptr<LockFile>> files_;
};

}  // namespace synod::datadir

#endif  // SYNOD_SERVICES_NODE_DATADIR_DATA_DIR_LOCK_H_
