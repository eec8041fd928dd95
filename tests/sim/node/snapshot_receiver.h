// Downloads snapshots for a simulated node. Mirrors node::SnapshotReceiver in virtual time, using
// the production storage::SnapshotDownload on the node's disk. An instance lasts for one boot.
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
  using SendRequest = std::function<void(NodeId from, SnapshotRequest request)>;
  using Done = std::function<void(absl::Status)>;

  // All references and pointers must outlive the receiver.
  SnapshotReceiver(World& world, Process& process, storage::Env* env,
                   storage::StateDirectories* directories, Options options,
                   SendRequest send_request);

  // Downloads a snapshot of slot `at_least` or later. `done` runs once, when the download completes
  // or the retries are exhausted. Only one fetch may be in progress at a time.
  void Fetch(NodeId from, Slot at_least, Done done);

  void Receive(const SnapshotPiece& piece);

 private:
  void StartAttempt();
  void ArmTimeout();
  // Handles a failed attempt in the same way as node::SnapshotReceiver::Download().
  void Retry(const absl::Status& status);
  void End(const absl::Status& status);
  absl::Status Start(const storage::SnapshotDescriptor& descriptor);
  absl::Status On(const SnapshotBegin& begin);
  absl::Status On(const SnapshotChunk& chunk);
  void OnEnd(const absl::Status& status);

  World& world_;
  Process& process_;
  storage::Env* const env_;
  storage::StateDirectories* const directories_;
  const Options options_;
  const SendRequest send_request_;

  Done done_;  // Set while a fetch is in progress.
  NodeId from_;
  Slot at_least_;
  int attempts_ = 0;
  absl::Status last_error_;
  std::unique_ptr<storage::SnapshotDownload> download_;
  uint64_t snapshot_ = 0;  // ID of the incoming snapshot, or zero if not known yet.
  uint64_t stream_ = 0;    // Number of the current stream.
  uint64_t pieces_ = 0;    // Total number of pieces received.
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_NODE_SNAPSHOT_RECEIVER_H_
