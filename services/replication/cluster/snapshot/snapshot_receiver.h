// Fetches a snapshot from another member and installs it as this member's state. The receiver runs
// on its own worker (group/runtime/worker.h) and goes through the steps listed in Step.
//
// If the member crashes before the log is truncated, it restarts with its old state. After the
// truncation, the log can no longer bring the old state up to date. A member that crashes after the
// truncation therefore completes the installation at the next startup (state_recovery.h). If the
// snapshot is rejected, the log is left intact, because it may hold the only durable copy of
// recently applied slots.
//
// Thread safety: all methods except Start() and Stop() are thread-safe.
#ifndef SYNOD_SERVICES_REPLICATION_CLUSTER_SNAPSHOT_SNAPSHOT_RECEIVER_H_
#define SYNOD_SERVICES_REPLICATION_CLUSTER_SNAPSHOT_SNAPSHOT_RECEIVER_H_

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "common/base/backoff.h"
#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/log/logger.h"
#include "services/paxos/ready.h"
#include "services/replication/cluster/snapshot/state_store.h"
#include "services/replication/group/pipeline/applied_state.h"
#include "services/replication/group/pipeline/applier.h"
#include "services/replication/group/pipeline/log_writer.h"
#include "services/replication/group/runtime/worker.h"
#include "services/replication/interface/peer_client.h"
#include "services/storage/snapshot/snapshot_download.h"

namespace synod::cluster {

// Downloads a snapshot from another member into the directory for incoming snapshots. If the
// connection is lost or a file arrives corrupted, the fetcher opens a new stream and resumes the
// download.
//
// Thread safety: not thread-safe.
class SnapshotFetcher {
 public:
  // A download is aborted if no data arrives for this long. The timeout can expire while the sender
  // is still creating a large snapshot. No work is lost in that case, because the sender keeps the
  // snapshot for a later download.
  static constexpr absl::Duration kStallTimeout = absl::Seconds(30);

  // All dependencies must outlive the fetcher.
  struct Deps {
    StateStorage state_storage;
    PeerClient* peers;
    Logger* logger;
    const Clock* clock;
    std::function<void()> on_ready;      // Signals stream activity (PeerClient::OpenSnapshot).
    std::function<bool()> is_cancelled;  // Polled while files are being verified.
  };

  SnapshotFetcher(const paxos::SnapshotFetch& fetch, Deps deps);

  // Processes at most one message from the sender. May block on disk I/O. Returns how long the
  // caller may wait before the next RunOnce(). The caller must stop waiting early if `on_ready`
  // runs.
  // Precondition: result() is nullopt.
  absl::Duration RunOnce();

  // Returns nullopt until the download has finished. OK means that the incoming snapshot is
  // complete and durable. After an error, a partial download is kept for the next fetch.
  // DeadlineExceeded means that the sender has stalled, for example on a hung disk. The connection
  // may still be alive.
  const std::optional<absl::Status>& result() const { return result_; }

 private:
  void StartAttempt();
  // Closes the stream. Sets the result unless `status` is a retryable error.
  void EndAttempt(const absl::Status& status);
  absl::Status StartDownload(const storage::SnapshotDescriptor& descriptor);
  absl::Status OnBegin(const SnapshotBegin& begin);
  absl::Status OnEnd(const SnapshotEnd& end);
  storage::StateDirectories& directories() const { return *deps_.state_storage.directories; }

  const paxos::SnapshotFetch fetch_;
  const Deps deps_;
  int attempts_ = 0;
  // Reused across attempts to avoid rereading the files that have already been downloaded.
  std::unique_ptr<storage::SnapshotDownload> download_;
  std::unique_ptr<SnapshotStream> stream_;  // Null between attempts.
  uint64_t snapshot_id_ = 0;                // Zero until the ID of the snapshot is known.
  MonotonicTime stall_deadline_;
  std::optional<absl::Status> result_;
};

class SnapshotReceiver {
 public:
  enum class Step : uint8_t {
    kIdle,
    // Download, verify and sync all files, and mark the download as complete.
    kDownload,
    // Open the new state alongside the old state, and verify every block so that corruption does
    // not spread. Then pause the applier.
    kVerify,
    // Wait until the log is durably truncated through the snapshot's slot. The values that this
    // member accepted in the truncated slots may differ from the chosen values, so they must not be
    // sent to other members.
    kTruncateLog,
    // Switch to the new state without interrupting reads.
    kReplaceState,
    // Wait until the old state has no readers, and swap the directories with a single rename.
    kSwapDirectories,
    // Report the result.
    kFinish,
  };

  // All dependencies must outlive the receiver. `log_writer` and `peers` must not run any callbacks
  // after the receiver is destroyed.
  struct Deps {
    StateStorage state_storage;  // Only the receiver may use `state_storage.directories`.
    group::AppliedState* state;
    group::Applier* applier;
    group::LogWriter* log_writer;
    PeerClient* peers;
    Logger* logger;
    const Clock* clock;
    kv::DamageHandler* damage_handler = nullptr;        // For the new state.
    kv::DamageHandler* verification_handler = nullptr;  // Likewise, until it has been verified.
  };

  // Both callbacks run on the receiver's worker.
  struct Callbacks {
    // Receives the slot of the installed snapshot, or an error if the state was not replaced.
    std::function<void(const paxos::SnapshotFetch& fetch, absl::StatusOr<Slot> result)> on_done;
    // Called if the directories cannot be swapped. This error is fatal because the member is
    // already using the new state.
    group::FatalHandler fatal;
  };

  SnapshotReceiver(const Deps& deps, std::unique_ptr<Worker> worker, Callbacks callbacks);

  void Start();
  // Stops the worker. The current fetch is abandoned as if the process had crashed.
  void Stop();

  // Starts fetching and installing a snapshot. Precondition: `on_done` has been called for the
  // previous fetch.
  void Fetch(const paxos::SnapshotFetch& fetch);

  // Makes the current fetch and all future fetches fail with absl::CancelledError. A fetch that has
  // already passed kVerify is not affected. Does not block.
  void Cancel();

  // Returns the step that is running or will run next.
  Step step() const { return step_.load(); }

 private:
  absl::Duration RunOnce();
  absl::Duration Download();
  absl::Status VerifyAndPauseApplier();
  void ReplaceState();
  absl::Duration SwapDirectories();
  // Discards the downloaded snapshot and fails the fetch.
  void RejectSnapshot(const absl::Status& error);
  void SetResult(absl::StatusOr<Slot> result);

  const Deps deps_;
  const Callbacks callbacks_;
  std::atomic<bool> cancelled_{false};
  std::atomic<Step> step_{Step::kIdle};

  // Fetch() sets `fetch_` while the step is kIdle. Apart from that, only the worker accesses these
  // fields.
  paxos::SnapshotFetch fetch_;
  std::optional<SnapshotFetcher> fetcher_;
  std::shared_ptr<group::State> new_state_;
  std::weak_ptr<group::State> old_state_;
  MonotonicTime drain_deadline_;  // When to stop waiting for the readers of `old_state_`.
  absl::StatusOr<Slot> result_;
  // Delays the downloads from a sender whose consecutive snapshots have been damaged.
  struct Retry {
    Backoff backoff{absl::Seconds(1), absl::Minutes(1)};
    MonotonicTime time = MonotonicTime::InfinitePast();
  };
  std::map<NodeId, Retry> retries_;  // By sender.

  const std::unique_ptr<Worker> worker_;
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_CLUSTER_SNAPSHOT_SNAPSHOT_RECEIVER_H_
