// Downloads a snapshot from another member into the directory for incoming snapshots. If the
// connection is lost or a file arrives corrupted, the fetcher opens a new stream and resumes the
// download.
//
// Thread safety: not thread-safe.
#ifndef SYNOD_SERVICES_CLUSTER_SNAPSHOT_SNAPSHOT_FETCHER_H_
#define SYNOD_SERVICES_CLUSTER_SNAPSHOT_SNAPSHOT_FETCHER_H_

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/log/logger.h"
#include "services/cluster/interface/peer_client.h"
#include "services/cluster/snapshot/state_store.h"
#include "services/paxos/ready.h"
#include "services/storage/snapshot/snapshot_download.h"

namespace synod::cluster {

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

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_CLUSTER_SNAPSHOT_SNAPSHOT_FETCHER_H_
