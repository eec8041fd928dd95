// Takes the place of a node's API layer in a sharded run. The production code decides where a
// request belongs and which error it gets. A read that the root would gather is rejected instead.
//
// Not thread-safe. Owned by a single run.
#ifndef SYNOD_TESTS_SIM_SHARDING_SHARD_API_H_
#define SYNOD_TESTS_SIM_SHARDING_SHARD_API_H_

#include <functional>
#include <memory>
#include <optional>

#include "absl/status/status.h"
#include "common/http/header_list.h"
#include "tests/sim/clients/deliver.h"
#include "tests/sim/sharding/shard.h"

namespace synod::sim {

// One attempt of a call, as it arrives at a node.
struct NodeCall {
  ShardedWorld& world;
  Shard& shard;
  Node& node;
  HeaderList headers;
  std::shared_ptr<KeyOperation> operation;
  std::function<void(const absl::Status&, Reply)> respond;  // Runs once, unless the node dies.
};

// Requires call.node.HasJoined().
void ServeCall(NodeCall call);

// Returns true if `node` must do a linearizable read before it serves a call with `headers`,
// because it may not know yet that its cluster is a shard.
bool MayHaveMissedJoin(const Node& node, const HeaderList& headers);

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_SHARDING_SHARD_API_H_
