// Getting a snapshot from another member and putting it in the place of this node's state.
//
//   1. all files come in, are verified and durable, and are declared complete;
//   2. the new state is opened beside the old one, and every block of it read: rot does not
//      spread. From here on nothing more is applied to the old one;
//   3. the log is truncated through the snapshot's slot, durably: a value that it holds there may
//      not be the chosen one, and nobody may be taught it;
//   4. the state is replaced; reads go on, first on the old one, then on the new;
//   5. the directories are exchanged by one rename.
// A crash before 3 changes nothing, one behind it looks like a lost state and is finished at the
// start (data_dir.h). A snapshot that turns out to be of no use before 3 leaves the log as it is:
// the state that stays may have applied more than is durable, and only the log has that.
//
// Thread-safety: Fetch on one thread; Cancel from any.
#ifndef SYNOD_SERVICES_NODE_SNAPSHOT_RECEIVER_H_
#define SYNOD_SERVICES_NODE_SNAPSHOT_RECEIVER_H_

#include <atomic>
#include <functional>
#include <memory>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/log/logger.h"
#include "services/group/apply/applied_state.h"
#include "services/group/apply/applier.h"
#include "services/group/fatal.h"
#include "services/peers/calls/peer_calls.h"
#include "services/storage/snapshot/snapshot_download.h"
#include "services/storage/snapshot/state_directories.h"

namespace synod::node {

class SnapshotReceiver {
 public:
  // Outlive the fetch.
  struct Deps {
    storage::StateDirectories* directories;  // this object's alone from now on
    group::AppliedState* state;
    group::Applier* applier;
    Logger* log;
    const Clock* clock;
  };

  // Truncates the log durably through the slot; OK when it is.
  using TruncateLog = std::function<absl::Status(Slot slot)>;

  SnapshotReceiver(ClusterId cluster, const Deps& deps, TruncateLog truncate_log,
                   group::FatalHandler fatal)
      : cluster_(cluster),
        deps_(deps),
        truncate_log_(std::move(truncate_log)),
        fatal_(std::move(fatal)) {}

  // Blocks. The slot of the state that was installed; not OK: nothing has changed, and what has
  // come in is kept for the next try. DeadlineExceeded if the sender has stalled: its disk may hang
  // while its connection stays alive.
  absl::StatusOr<Slot> Fetch(peers::Callee sender, Slot at_least);

  // Ends the fetch under way, and all later ones, soon.
  void Cancel() { cancelled_.store(true); }

 private:
  absl::Status Download(peers::Callee sender, Slot at_least);
  // Goes on with `download`, or makes it.
  absl::Status DownloadRemaining(peers::Callee sender, Slot at_least,
                                 std::unique_ptr<storage::SnapshotDownload>& download);
  absl::Status Call(peers::Callee sender, const peers::SnapshotRequest& request,
                    const peers::SnapshotSink& sink);
  void RecordProgress() { last_progress_ = deps_.clock->Monotonic(); }
  bool cancelled() const { return cancelled_.load(); }
  absl::StatusOr<Slot> Install();
  absl::Status ReplaceState(Slot slot);
  absl::Status ReplaceWhilePaused(std::shared_ptr<group::State> state);

  const ClusterId cluster_;
  const Deps deps_;
  const TruncateLog truncate_log_;
  const group::FatalHandler fatal_;

  absl::Duration last_progress_;  // when the last chunk arrived
  std::atomic<bool> cancelled_{false};
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_SNAPSHOT_RECEIVER_H_
