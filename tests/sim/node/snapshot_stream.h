// A snapshot transfer over the simulated network. Each transfer has its own connection, which
// breaks if the network loses a message. The receiver detects the broken connection when the next
// message does not arrive in time.
//
// Not thread-safe. Owned by a single simulation run.
#ifndef SYNOD_TESTS_SIM_NODE_SNAPSHOT_STREAM_H_
#define SYNOD_TESTS_SIM_NODE_SNAPSHOT_STREAM_H_

#include <functional>
#include <memory>

#include "common/base/ids.h"
#include "common/base/random.h"
#include "services/replication/group/pipeline/snapshot_store.h"
#include "services/replication/interface/peer_client.h"
#include "tests/sim/node/node_options.h"
#include "tests/sim/world/network.h"
#include "tests/sim/world/process.h"
#include "tests/sim/world/world.h"

namespace synod::sim {

// The two ends of a transfer and the simulated environment that it runs in. All references must
// stay valid for the whole run.
struct SnapshotTransfer {
  World& world;
  Network& network;
  const SnapshotOptions& options;
  Random& random;
  NodeId sender;
  Process& sender_process;
  NodeId receiver;
  Process& receiver_process;
  // Returns the sender's snapshot store, or null if the sender is still starting.
  std::function<group::SnapshotStore*()> sender_store;
  std::function<void()> before_chunk;  // Runs on the sender, and may kill it.
};

// Implements cluster::PeerClient::OpenSnapshot().
std::unique_ptr<cluster::SnapshotStream> StartSnapshotTransfer(
    SnapshotTransfer transfer, const cluster::SnapshotRequest& request,
    std::function<void()> on_ready);

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_NODE_SNAPSHOT_STREAM_H_
