// Serves snapshots for a simulated node. Runs the production group::SnapshotStore on the node's
// disk and streams in virtual time. An instance lasts for one boot.
#ifndef SYNOD_TESTS_SIM_NODE_SNAPSHOT_SENDER_H_
#define SYNOD_TESTS_SIM_NODE_SNAPSHOT_SENDER_H_

#include <functional>
#include <memory>
#include <string>

#include "common/base/clock.h"
#include "common/base/random.h"
#include "services/group/snapshot/snapshot_store.h"
#include "tests/sim/node/snapshot_stream.h"
#include "tests/sim/world/process.h"

namespace synod::sim {

class SnapshotSender {
 public:
  struct Options {
    group::SnapshotStore::Options store;
    absl::Duration mean_chunk_interval = absl::Microseconds(100);  // Mean time between pieces.
  };
  // Sends a piece. Returns false if the connection broke.
  using SendFn = std::function<bool(SnapshotPiece)>;

  // All references and pointers must outlive the sender.
  SnapshotSender(Process& process, const Clock* clock, storage::Env* env,
                 group::SnapshotStore::CheckpointFn checkpoint, Options options, Random random,
                 SendFn send);

  void Serve(const SnapshotRequest& request);

  // Removes idle snapshots. Must be called periodically.
  void RemoveIdle() { store_.RemoveIdle(); }

 private:
  struct Stream {
    StreamId id;
    std::shared_ptr<const group::SnapshotSource> source;
    group::SnapshotPosition position;
  };

  void ScheduleNextPiece(std::shared_ptr<Stream> stream);
  void SendNext(const std::shared_ptr<Stream>& stream);

  Process& process_;
  const Options options_;
  Random random_;
  const SendFn send_;
  group::SnapshotStore store_;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_NODE_SNAPSHOT_SENDER_H_
