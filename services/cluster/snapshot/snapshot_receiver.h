// Fetches a snapshot from another member and installs it as this node's state:
//
//   1. All files are downloaded, verified and synced, and the download is marked as complete.
//   2. The new state is opened alongside the old state, and every block is verified so that
//      corruption does not spread. The applier is then paused.
//   3. The log is durably truncated through the snapshot's slot. Values in that range may not be
//      the chosen values, and must not be served to other members.
//   4. The state is replaced. Reads continue throughout, first on the old state and then on the new
//      state.
//   5. The directories are swapped with a single rename.
//
// A crash before step 3 changes nothing. After a later crash, the old state is behind the log's
// truncation point, and the installation is completed at startup (data_dir.h). If the snapshot is
// rejected before step 3, the log is left intact, because it may hold the only durable copy of
// recently applied slots.
//
// Thread safety: Fetch() must be called from a single thread. Cancel() is thread-safe.
#ifndef SYNOD_SERVICES_CLUSTER_SNAPSHOT_SNAPSHOT_RECEIVER_H_
#define SYNOD_SERVICES_CLUSTER_SNAPSHOT_SNAPSHOT_RECEIVER_H_

#include <atomic>
#include <functional>
#include <memory>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/log/logger.h"
#include "services/group/pipeline/applied_state.h"
#include "services/group/pipeline/applier.h"
#include "services/group/runtime/fatal.h"
#include "services/peers/calls/peer_calls.h"
#include "services/storage/snapshot/snapshot_download.h"
#include "services/storage/snapshot/state_directories.h"

namespace synod::cluster {

class SnapshotReceiver {
 public:
  // All dependencies must outlive the receiver.
  struct Deps {
    storage::StateDirectories* directories;  // Used exclusively by the receiver.
    group::AppliedState* state;
    group::Applier* applier;
    Logger* logger;
    const Clock* clock;
  };

  // Truncates the log through `slot`. Returns OK once the truncation is durable.
  using TruncateLog = std::function<absl::Status(Slot slot)>;

  SnapshotReceiver(ClusterId cluster, const Deps& deps, TruncateLog truncate_log,
                   group::FatalHandler fatal)
      : cluster_(cluster),
        deps_(deps),
        truncate_log_(std::move(truncate_log)),
        fatal_(std::move(fatal)) {}

  // Fetches and installs a snapshot, and returns its slot. Blocks. On error, the state is unchanged
  // and a partial download is kept for the next attempt. Returns DeadlineExceeded if the sender
  // stalls, for example because its disk hangs while the connection stays alive.
  absl::StatusOr<Slot> Fetch(peers::Callee sender, Slot min_slot);

  // Cancels the current fetch and all future fetches. Does not wait.
  void Cancel() { cancelled_.store(true); }

 private:
  absl::Status Download(peers::Callee sender, Slot min_slot);
  // Resumes `download`, or creates it if it is null.
  absl::Status DownloadRemaining(peers::Callee sender, Slot min_slot,
                                 std::unique_ptr<storage::SnapshotDownload>& download);
  absl::Status StreamSnapshot(peers::Callee sender, const peers::SnapshotRequest& request,
                              const peers::SnapshotSink& sink);
  void RecordProgress() { last_progress_time_ = deps_.clock->Monotonic(); }
  bool is_cancelled() const { return cancelled_.load(); }
  absl::StatusOr<Slot> Install();
  absl::Status ReplaceState(Slot slot);
  absl::Status ReplaceWhilePaused(std::shared_ptr<group::State> state);

  const ClusterId cluster_;
  const Deps deps_;
  const TruncateLog truncate_log_;
  const group::FatalHandler fatal_;

  absl::Duration last_progress_time_;  // when the last chunk arrived
  std::atomic<bool> cancelled_{false};
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_CLUSTER_SNAPSHOT_SNAPSHOT_RECEIVER_H_
