// Downloads snapshots for a simulated node. Mirrors cluster::SnapshotReceiver in virtual time,
// using the production storage::SnapshotDownload on the node's disk. An instance lasts for one
// boot.
#ifndef SYNOD_TESTS_SIM_NODE_SNAPSHOT_RECEIVER_H_
#define SYNOD_TESTS_SIM_NODE_SNAPSHOT_RECEIVER_H_

#include <functional>
#include <memory>

#include "absl/status/status.h"
#include "common/base/ids.h"
#include "services/storage/env.h"
#include "services/storage/snapshot/snapshot_download.h"
#include "services/storage/snapshot/state_directories.h"
#include "tests/sim/node/snapshot_stream.h"
#include "tests/sim/world/process.h"
#include "tests/sim/world/world.h"

namespace synod::sim {

class SnapshotReceiver {
 public:
  struct Options {
    NodeId self;
    ClusterId cluster;
    absl::Duration stream_timeout = absl::Milliseconds(500);  // Timeout for an idle stream.
  };
  // Sends a request, which may be lost.
  using SendRequest = std::function<void(NodeId sender, SnapshotRequest request)>;
  using DoneCallback = std::function<void(absl::Status)>;

  // All references and pointers must outlive the receiver.
  SnapshotReceiver(World& world, Process& process, storage::Env* env,
                   storage::StateDirectories* directories, Options options,
                   SendRequest send_request);

  // Downloads a snapshot of `min_slot` or later. `done` runs once, when the download completes or
  // the retries are exhausted. Only one fetch may be in progress at a time.
  void Fetch(NodeId sender, Slot min_slot, DoneCallback done);

  void Receive(const SnapshotPiece& piece);

 private:
  void StartAttempt();
  void ArmTimeout();
  // Handles a failed attempt in the same way as cluster::SnapshotReceiver::Download().
  void Retry(const absl::Status& status);
  void FinishFetch(const absl::Status& status);
  absl::Status StartDownload(const storage::SnapshotDescriptor& descriptor);
  absl::Status OnBegin(const SnapshotBegin& begin);
  absl::Status OnChunk(const SnapshotChunk& chunk);
  void OnEnd(const absl::Status& status);

  World& world_;
  Process& process_;
  storage::Env* const env_;
  storage::StateDirectories* const directories_;
  const Options options_;
  const SendRequest send_request_;

  DoneCallback done_;  // Set while a fetch is in progress.
  NodeId sender_;
  Slot min_slot_;
  int attempts_ = 0;
  absl::Status last_error_;
  std::unique_ptr<storage::SnapshotDownload> download_;
  uint64_t snapshot_id_ = 0;      // ID of the incoming snapshot, or zero if not known yet.
  uint64_t stream_number_ = 0;    // Number of the current stream.
  uint64_t pieces_received_ = 0;  // Total number of pieces received.
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_NODE_SNAPSHOT_RECEIVER_H_
