// An in-memory file system that injects crashes, I/O errors and corruption. The simulator, the
// scenarios, the fuzz targets and the unit tests all use it. disk_state.h describes which data
// survives each kind of crash. The creation or removal of a directory is immediately durable.
//
// A typical unit test simulates a crash at each file system operation in turn:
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
    kSyncsFail,   // Syncs fail, and a later sync does not persist the affected writes.
    kFull,        // Files cannot be created or extended.
  };

  FaultEnv() : FaultEnv(DiskOptions(), Random(0)) {}
  // `random` determines which data survives KillProcess() and LosePower().
  FaultEnv(DiskOptions options, Random random) : random_(random), disk_(std::move(options)) {}

  FaultEnv(const FaultEnv&) = delete;
  FaultEnv& operator=(const FaultEnv&) = delete;

  // Returns a new Env with default options and a copy of the files that are currently visible in
  // this Env. All copied data is durable, whether or not it was synced.
  std::unique_ptr<FaultEnv> Clone() const;

  // Crashes.

  // Completes all in-flight operations. Needed only if DiskOptions::asynchronous is set.
  void Settle() { disk_.Settle(); }

  // After either of these crashes, all modifications fail until StartProcess() is called.
  void KillProcess();
  void LosePower();

  // Allows modifications again after a crash. Also cancels the effect of FailFrom().
  void StartProcess();

  // Equivalent to KillProcess() followed by StartProcess().
  void RestartProcess();

  // Like LosePower() followed by StartProcess(), except that the `random` argument determines which
  // data survives. The surviving fraction of the unsynced data ranges from none to almost all.
  void PowerCycle(Random& random);

  // Errors.

  // Makes operation number `operation` and all later ones fail with an Internal error, as if the
  // process had stopped at that point. The data of a failed write still reaches the page cache. The
  // first operation after this call has number 1. Every modification and every sync counts as an
  // operation, except for CreateDirs().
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

  // Wipe() erases all files and directories. WipeUnder() erases only `root` and its contents. The
  // erased files must not be in use.
  void Wipe();
  void WipeUnder(const std::string& root);

  // Inspection.

  // Returns the sorted paths of all files.
  std::vector<std::string> Paths() const;

  // Returns the current contents of a file, which must exist. The caller may modify the contents. A
  // power loss undoes the modifications and invalidates the reference. KillProcess() has the same
  // effect if the disk is asynchronous. Use Clone() to make the modifications durable.
  std::string& Contents(const std::string& path);

  // Returns the number of operations since the last call to FailFrom().
  uint64_t operation_count() const { return operation_count_; }
  // Returns the number of successful file syncs.
  uint64_t file_sync_count() const { return file_sync_count_; }

  // If set, this hook runs once at the start of the next read. It may use the Env.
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

  // Counts one operation. Returns an error once the count reaches the number passed to FailFrom().
  absl::Status CountOperation();
  // Passes the operation to the disk. Returns an error instead if the process is dead or if the
  // current ErrorMode applies to the operation.
  absl::Status Issue(DiskOperation operation);
  absl::Status InjectError(const DiskOperation& operation);
  absl::StatusOr<std::string> Read(FileNumber file, uint64_t offset, size_t size);

  Random random_;
  DiskState disk_;
  std::set<std::string> directories_;
  FileNumber next_file_number_ = 1;
  bool process_alive_ = true;
  ErrorMode error_mode_ = ErrorMode::kNone;
  std::optional<uint64_t> first_failing_operation_;
  uint64_t operation_count_ = 0;
  uint64_t file_sync_count_ = 0;
};

}  // namespace synod::storage

#endif  // SYNOD_TESTS_SUPPORT_DISK_FAULT_ENV_H_
