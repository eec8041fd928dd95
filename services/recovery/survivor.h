// The store of a stopped member, including the writes that the member accepted but never applied.
// This is the first half of both `synodctl recover` and `synod-node --force-new-cluster`.
//
// The data directory is never modified. Its log is opened through ReadOnlyEnv(). Its database is
// opened in a work directory, as a copy that shares the immutable table files with the original.
// The copy is recovered by the code that a starting node uses, and the ordinary state machine then
// applies the values that SelectValues() picks.
//
// Not thread-safe. All methods block on disk I/O.
#ifndef SYNOD_SERVICES_RECOVERY_SURVIVOR_H_
#define SYNOD_SERVICES_RECOVERY_SURVIVOR_H_

#include <functional>
#include <memory>
#include <string>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "services/recovery/report.h"
#include "services/recovery/work_directory.h"

namespace synod::group {
struct State;
}

namespace synod::recovery {

class Survivor {
 public:
  struct Options {
    std::string data_dir;  // The caller must keep it locked (common/process/directory_lock.h).
    std::string work_parent_dir;  // An existing directory in which to create temporary files.
    std::function<bool()> stop_requested = [] { return false; };
  };

  // Reads the data directory. Errors:
  //   - FailedPrecondition: it is not a data directory, holds no data, or has a newer format.
  //   - DataLoss: the log is unusable, or the database is lost and the log cannot rebuild it.
  //   - Cancelled: shutdown was requested.
  static absl::StatusOr<std::unique_ptr<Survivor>> Open(Options options);

  const Report& report() const { return report_; }

  // Passes the store to `write` in etcd's snapshot format, one chunk at a time. Needs temporary
  // disk space for one copy of the data. Returns the first error from `write` or from the store.
  absl::Status WriteSnapshot(absl::FunctionRef<absl::Status(absl::string_view)> write) const;

 private:
  Survivor(Options options, std::unique_ptr<WorkDirectory> work_dir);
  absl::Status Load();
  absl::Status OpenState(storage::AcceptorLog& log);
  absl::Status Replay(const Selection& selection);

  const Options options_;
  const std::unique_ptr<WorkDirectory> work_dir_;
  std::shared_ptr<group::State> state_;  // Stored in `work_dir_`.
  Report report_;
};

}  // namespace synod::recovery

#endif  // SYNOD_SERVICES_RECOVERY_SURVIVOR_H_
