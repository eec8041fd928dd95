// The parameters of a simulated node.
#ifndef SYNOD_TESTS_SIM_NODE_NODE_OPTIONS_H_
#define SYNOD_TESTS_SIM_NODE_NODE_OPTIONS_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/time/time.h"
#include "common/base/ids.h"
#include "services/paxos/replica.h"
#include "services/replication/group/pipeline/applier.h"
#include "services/sharding/protocol/shard_options.h"
#include "services/store/kv/state_machine.h"
#include "tests/sim/node/bug.h"

namespace synod::cluster {
class ShardClient;
}  // namespace synod::cluster

namespace synod::sim {

inline std::string ClientUrlOf(absl::string_view shard, NodeId node) {
  return absl::StrCat("http://n", node.value(), ".", shard, ":2379");
}

struct SnapshotOptions {
  size_t chunk_bytes = 4096;                                     // Size of each chunk sent.
  absl::Duration mean_chunk_interval = absl::Microseconds(100);  // Mean time between chunks.
  absl::Duration idle_timeout = absl::Seconds(30);               // Lifetime of an unused snapshot.
  absl::Duration stream_timeout = absl::Milliseconds(500);       // Timeout for an idle stream.
  absl::Duration read_drain_time = absl::Milliseconds(1);  // Mean time reads hold the old database.
};

struct NodeOptions {
  std::vector<NodeId> voters;  // Initial voters. Empty for a node that joins later.
  paxos::ReplicaOptions replica;
  group::Applier::Options applier;
  absl::Duration apply_latency = absl::Microseconds(100);  // Mean time to apply one batch.
  absl::Duration tick_interval = absl::Milliseconds(50);   // Includes this node's clock drift.
  absl::Duration sync_latency = absl::Milliseconds(1);
  // Mean delay between waking the group::Driver and running it. Inputs accumulate during this
  // delay, so they are processed as a batch. May be zero.
  absl::Duration driver_wake_up_delay;
  absl::Duration request_timeout = absl::Seconds(5);
  absl::Duration corruption_check_interval = absl::Seconds(5);
  absl::Duration hash_latency = absl::Milliseconds(50);  // Delay of a corruption check's query.
  absl::Duration scrub_interval;                         // Zero disables the scrubber.
  bool expects_damage = false;  // True if the run damages values and tables.
  // The next three fields are described in group::Driver::Options.
  uint64_t max_log_bytes = 1 << 30;
  size_t reject_commands_backlog_bytes = 32 << 20;
  size_t drop_messages_backlog_bytes = 128 << 20;
  // If true, even a wiped node has the cluster UUID. It then passes the handshake, and only the
  // Paxos core keeps it from voting.
  bool knows_uuid_at_start = false;
  bool strict_reconfig_check = true;
  // Probability that the node is notified of a peer that has died or has become unreachable.
  double peer_down_probability = 0;
  SnapshotOptions snapshot;
  uint64_t segment_bytes = 64 << 10;  // Size of one segment file of the acceptor log.
  kv::DedupLimits dedup;
  // If false, the store's cache, buckets and files are so small that a few short values fill them.
  bool has_production_sizes = false;
  std::optional<absl::Duration> finalize_delay;  // See cluster::LocalMember::Options.
  Bug bug = Bug::kNone;                          // A deliberately injected bug (see bug.h).

  // The remaining fields are set only in sharded runs.
  std::string shard;
  sharding::ShardOptions sharding;
  std::function<std::shared_ptr<cluster::ShardClient>(NodeId)> new_shard_client;  // Per start.
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_NODE_NODE_OPTIONS_H_
