// An in-memory file system that injects crashes, I/O errors and corruption. The simulator, the
// scenarios, the fuzz targets and the unit tests all use it. See disk_state.h for the data that
// survives each kind of crash. Creating or removing a directory is durable immediately.
//
// A unit test typically crashes the code under test at each of its operations in turn:
//
//   FaultEnv env;
//   env.FailFrom(crash_point);
//   RunUntilError(env);
//   env.PowerCycle(random);
//   RecoverAndVerify(env);
//
// Not thread-safe. An open file must not be used after a power loss or after the Env is destroyed.
#ifndef SYNOD_TESTS_SUPPORT_DISK_FAULT_ENV_H_
#define SYNOD_TESTS_SUPPORT_DISK_FAULT_ENV_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/base/random.h"
#include "services/storage/env.h"
#include "tests/support/disk/damage.h"
#include "tests/support/disk/disk_image.h"
#include "tests/support/disk/disk_state.h"

namespace synod::storage {

class FaultEnv : public Env {
 public:
  enum class ErrorMode {
    kNone,
    kWritesFail,  // Writes and directory changes fail.
    kSyncsFail,   // Later syncs do not cover the writes of a failed sync.
    kFull,        // Files cannot be created or extended.
  };

  FaultEnv() : FaultEnv(DiskOptions(), Random(0)) {}
  // `random` determines the effects of KillProcess() and LosePower().
  FaultEnv(DiskOptions options, Random random) : random_(random), disk_(std::move(options)) {}

  FaultEnv(const FaultEnv&) = delete;
  FaultEnv& operator=(const FaultEnv&) = delete;

  // Returns an Env with default options in which the visible files of this Env are durable.
  std::unique_ptr<FaultEnv> Clone() const;

  // Crashes.

  // Completes the operations in flight on an asynchronous disk.
  void Settle() { disk_.Settle(); }

  // After either of these crashes, all modifications fail until StartProcess() is called.
  void KillProcess();
  void LosePower();

  // Allows modifications again after a crash, and cancels FailFrom().
  void StartProcess();

  // Equivalent to KillProcess() followed by StartProcess().
  void RestartProcess();

  // Like LosePower() followed by StartProcess(), except that `random` determines the effects. The
  // share of the unsynced data that survives varies between calls, from none to almost all.
  void PowerCycle(Random& random);

  // Errors.

  // Makes the given operation and all later ones fail with Internal, as if the process had stopped
  // there. The data of a failed write still reaches the page cache. Operations are counted from 1,
  // starting at this call. Every call that modifies or syncs counts, except for CreateDirs().
  void FailFrom(uint64_t operation);

  void SetErrorMode(ErrorMode mode) { error_mode_ = mode; }
  void SetFull(bool full) { SetErrorMode(full ? ErrorMode::kFull : ErrorMode::kNone); }
  bool injects_errors() const { return error_mode_ != ErrorMode::kNone; }

  // These methods turn file or directory syncs into successful no-ops.
  void IgnoreFileSyncs() { disk_.IgnoreSyncs(DiskOperation::Kind::kSync); }
  void IgnoreDirectorySyncs() { disk_.IgnoreSyncs(DiskOperation::Kind::kSyncDir); }

  // Corruption.

  // See CorruptRandomFile() and CorruptRandomLogFile() in damage.h.
  std::string CorruptUnder(Damage damage, const std::string& root, Random random) {
    return CorruptRandomFile(disk_, damage, root, random);
  }
  std::string CorruptLog(Damage damage, const std::string& dir, Random random) {
    return CorruptRandomLogFile(disk_, damage, dir, random);
  }

  // Makes the sectors that overlap the given byte range unreadable until they are rewritten. The
  // file must exist.
  void MakeUnreadable(const std::string& path, uint64_t offset, uint64_t size);

  // These methods erase all files and directories, or those at or below `root`. The erased files
  // must not be in use.
  void Wipe();
  void WipeUnder(const std::string& root);

  // Inspection.

  // Returns the sorted paths of all files.
  std::vector<std::string> Paths() const;

  // Returns the visible bytes of a file, which must exist. The caller may modify them. A crash that
  // can lose data undoes the modifications and invalidates the reference. Such a crash is a power
  // loss, or any crash of an asynchronous disk. Use Clone() to make the modifications durable.
  std::string& Contents(const std::string& path);

  // Returns the number of operations since the last call to FailFrom().
  uint64_t operations() const { return operations_; }
  // Returns the number of successful file syncs.
  uint64_t file_syncs() const { return file_syncs_; }

  // If set, runs once at the start of the next read. The hook may use the Env.
  std::function<void()> on_next_read;

  absl::StatusOr<std::unique_ptr<File>> Open(const std::string& path) override;
  absl::StatusOr<std::unique_ptr<File>> CreateZeroed(const std::string& path,
                                                     uint64_t size) override;
  absl::Status Rename(const std::string& from, const std::string& to) override;
  absl::Status Remove(const std::string& path) override;
  absl::Status SyncDir(const std::string& dir) override;
  absl::Status CreateDirs(const std::string& dir) override;
  absl::StatusOr<std::vector<std::string>> List(const std::string& dir) override;

 private:
  class OpenFile;

  // Returns an error if FailFrom() applies to the operation.
  absl::Status CountOperation();
  // Passes the operation to the disk, unless the process is dead or the error mode applies.
  absl::Status Issue(DiskOperation operation);
  absl::Status InjectError(const DiskOperation& operation);
  absl::StatusOr<std::string> Read(FileNumber file, uint64_t offset, size_t size);

  Random random_;
  DiskState disk_;
  std::set<std::string> directories_;
  FileNumber next_file_ = 1;
  bool process_alive_ = true;
  ErrorMode error_mode_ = ErrorMode::kNone;
  std::optional<uint64_t> fail_from_;
  uint64_t operations_ = 0;
  uint64_t file_syncs_ = 0;
};

}  // namespace synod::storage

#endif  // SYNOD_TESTS_SUPPORT_DISK_FAULT_ENV_H_
