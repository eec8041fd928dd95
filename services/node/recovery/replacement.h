// Replaces the log and the state of a data directory atomically. A data directory may be a mount
// point, so it cannot be renamed itself. The new files are instead prepared in a work directory and
// then renamed to <data-dir>/committed-recovery. That rename is the commit point. The remaining
// steps move the files into place, and they can be repeated after a crash. A linked log
// (datadir/wal_dir.h) stays on its device, where the new files are staged before the commit.
//
// Thread safety: stateless. The caller must hold the lock on the data directory, except for the
// functions that only read.
#ifndef SYNOD_SERVICES_NODE_RECOVERY_REPLACEMENT_H_
#define SYNOD_SERVICES_NODE_RECOVERY_REPLACEMENT_H_

#include <memory>
#include <string>
#include <utility>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "common/process/signal_cleanup.h"
#include "services/storage/env.h"

namespace synod::recovery {

// A directory for the temporary files of a recovery. It is removed when the object is destroyed,
// or when a signal ends the process.
//
// Not thread-safe.
class WorkDirectory {
 public:
  static constexpr char kNamePrefix[] = "synod-recovery-";

  // Creates a directory with a unique name in `parent`. Only the owner can access it.
  static absl::StatusOr<std::unique_ptr<WorkDirectory>> Create(const std::string& parent);

  ~WorkDirectory();
  WorkDirectory(const WorkDirectory&) = delete;
  WorkDirectory& operator=(const WorkDirectory&) = delete;

  const std::string& path() const { return path_; }

 private:
  explicit WorkDirectory(std::string path) : path_(std::move(path)) {}

  const std::string path_;
  const RemoveOnSignal cleanup_{path_};
};

// Removes a file, or a directory with all of its contents. Does not follow symbolic links. Returns
// OK if `path` does not exist.
absl::Status RemoveTree(storage::Env* env, const std::string& path);

// Returns FailedPrecondition if log/ is a mount point, or if it links to a directory in which a
// replacement would overwrite the files of another data directory. Claims a linked log.
absl::Status CheckReplaceable(const std::string& data_dir);

// Replaces the contents of `data_dir` with log/ and state/ from `new_dir`, which must be durable
// and on the same file system. The old contents, if any, move to pre-recovery/, replacing those of
// an earlier recovery. After an error or a crash, FinishReplacement() leaves either the old or the
// new contents in use.
absl::Status ReplaceDataDir(storage::Env* env, const std::string& new_dir,
                            const std::string& data_dir);

// Completes a replacement that was committed, and removes all work directories in `data_dir`.
absl::Status FinishReplacement(storage::Env* env, const std::string& data_dir);

// Returns whether a replacement was committed but not completed. Such a directory must not be used.
absl::StatusOr<bool> IsBeingReplaced(const std::string& data_dir);
// Returns whether FinishReplacement() has anything to do.
absl::StatusOr<bool> HasUnfinishedReplacement(const std::string& data_dir);

}  // namespace synod::recovery

#endif  // SYNOD_SERVICES_NODE_RECOVERY_REPLACEMENT_H_
