// The messages of a simulated snapshot stream, modeled on the snapshot RPC of peers::PeerService. A
// request is followed by the descriptor, the chunks in order, and an end marker. Each stream has
// its own connection, which breaks if the network loses a piece. The receiver detects this by
// timeout.
#ifndef SYNOD_TESTS_SIM_NODE_SNAPSHOT_STREAM_H_
#define SYNOD_TESTS_SIM_NODE_SNAPSHOT_STREAM_H_

#include <cstdint>
#include <string>
#include <variant>

#include "absl/status/status.h"
#include "common/base/ids.h"
#include "services/group/snapshot/snapshot_source.h"

namespace synod::sim {

// Identifies a stream by its receiver and a number that the receiver assigns.
struct StreamId {
  NodeId receiver;
  uint64_t boot_id = 0;  // The receiver's boot ID.
  uint64_t number = 0;

  friend bool operator==(const StreamId&, const StreamId&) = default;
};

struct SnapshotRequest {
  StreamId stream;
  Slot min_slot;
  group::SnapshotPosition start_position;
};

struct SnapshotBegin {
  std::string descriptor;
};
struct SnapshotChunk {
  uint32_t file = 0;
  uint64_t offset = 0;
  std::string data;
};
struct SnapshotEnd {
  absl::Status status;
};

struct SnapshotPiece {
  StreamId stream;
  std::variant<SnapshotBegin, SnapshotChunk, SnapshotEnd> body;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_NODE_SNAPSHOT_STREAM_H_
