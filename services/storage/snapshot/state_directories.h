// Tracks which directory holds the storage engine's files, and replaces those files when a snapshot
// is installed. The data directory contains:
//
//   state, state-2   The active one holds the engine's files, and the other receives snapshots.
//   state-control    The control file. Records the active directory and the incoming snapshot.
//
// The control file is replaced atomically by a rename. Switching to a new state therefore takes a
// single rename, no matter how many files the engine has, and exactly one directory is active at
// any time. Without a control file, `state` is active unless only `state-2` has files.
//
// Thread safety: not thread-safe. Only one process may use a data directory (datadir/data_dir.h).
#ifndef SYNOD_SERVICES_STORAGE_SNAPSHOT_STATE_DIRECTORIES_H_
#define SYNOD_SERVICES_STORAGE_SNAPSHOT_STATE_DIRECTORIES_H_

#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "common/base/ids.h"
#include "services/storage/env.h"
#include "services/storage/snapshot/snapshot.h"

namespace synod::storage {

inline constexpr const char* kStateDirs[] = {"state", "state-2"};  // A new state uses the first.
inline constexpr char kStateControlFile[] = "state-control";
inline constexpr const char* kStateEntries[] = {kStateDirs[0], kStateDirs[1], kStateControlFile};

// A snapshot that has not been installed yet.
struct IncomingSnapshot {
  SnapshotDescriptor descriptor;
  bool complete = false;  // Whether all files are present and durable.
};

class StateDirectories {
 public:
  // Opens `root`, creating it if necessary. Returns DataLoss if a corrupt or missing control file
  // makes it impossible to tell which directory is active. Returns FailedPrecondition if the
  // control file has a different format version.
  static absl::StatusOr<std::unique_ptr<StateDirectories>> Open(Env* env, std::string root);

  std::string active_dir() const;    // The engine's directory.
  std::string incoming_dir() const;  // The directory that receives snapshots.
  const std::optional<IncomingSnapshot>& incoming() const { return incoming_; }
  // Whether Open() has rewritten a corrupt control file.
  bool was_repaired() const { return was_repaired_; }

  // Records that `snapshot` is being downloaded into incoming_dir(). Clears that directory unless
  // it already holds files of the same snapshot.
  absl::Status BeginDownload(const SnapshotDescriptor& snapshot);

  // Marks the incoming snapshot as complete.
  absl::Status MarkComplete();

  // Atomically and durably replaces the engine's state with the incoming snapshot, then removes the
  // old state. The snapshot must be complete, no engine may be open in active_dir(), and the log
  // must be durably truncated through the snapshot's slot.
  absl::Status Install();

  // Discards the incoming snapshot and frees its disk space.
  absl::Status Discard();

 private:
  StateDirectories(Env* env, std::string root) : env_(env), root_(std::move(root)) {}
  std::string Path(size_t index) const;
  absl::StatusOr<bool> IsEmpty(size_t index) const;
  absl::Status LoadControlFile();
  absl::Status RepairControlFile(absl::string_view second_copy, const absl::Status& read_error);
  absl::Status ControlFileError(absl::string_view problem) const;
  absl::Status WriteControlFile(size_t active_index, std::optional<IncomingSnapshot> incoming);

  Env* const env_;
  const std::string root_;
  size_t active_index_ = 0;
  bool was_repaired_ = false;
  std::optional<IncomingSnapshot> incoming_;
};

// The action to take on an incoming snapshot that is found at startup.
enum class IncomingAction {
  kNone,     // There is no incoming snapshot.
  kDiscard,  // The snapshot belongs to another cluster or is not ahead of the engine.
  kResume,   // Resume the SnapshotDownload if a peer still has the snapshot.
  kInstall,  // Durably truncate the log through the snapshot's slot, then call Install().
};
IncomingAction ChooseIncomingAction(const std::optional<IncomingSnapshot>& incoming,
                                    ClusterId cluster, Slot applied_slot);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_SNAPSHOT_STATE_DIRECTORIES_H_
