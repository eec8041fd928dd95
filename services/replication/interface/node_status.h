// The status that a member reports to clients and balancers.
#ifndef SYNOD_SERVICES_REPLICATION_INTERFACE_NODE_STATUS_H_
#define SYNOD_SERVICES_REPLICATION_INTERFACE_NODE_STATUS_H_

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "common/base/cluster_uuid.h"
#include "common/base/ids.h"
#include "services/replication/interface/member_change.h"

namespace synod::cluster {

// The recent load on a node. Balancers use it to decide how much traffic to send to each node.
struct LoadReport {
  double cpu_utilization = -1;  // Fraction of all cores, from 0 to 1. Negative if unknown.
  double requests_per_second = 0;
  double errors_per_second = 0;
  uint32_t requests_in_flight = 0;
};

// The damage that a member has found in its state since it started.
struct DamageReport {
  uint64_t lost_values = 0;       // Damaged values for which no good copy has been found.
  bool is_state_damaged = false;  // The state is due to be rebuilt.
  uint64_t recent_repairs = 0;    // Values, pages, log files and states, in the last 24 hours.
  bool is_disk_failing = false;   // Damage keeps recurring, or a repair could not be written.
  uint64_t repaired_total = 0;
  uint64_t scrubbed_bytes_total = 0;
  uint64_t scrub_passes_total = 0;  // Excludes the passes that could not read everything.
  bool is_draining = false;  // The state is damaged, and clients can use an intact member instead.
  bool has_damaged_files = false;  // The log or a small file awaits repair. Reads are unaffected.

  // Returns true if another member would be a better leader.
  bool is_impaired() const { return is_state_damaged || lost_values > 0 || is_disk_failing; }
};

// A resource for lack of which a member has dropped out. See DiskSpaceMonitor.
enum class Shortage : uint8_t { kDiskSpace, kDescriptors };

// An approximate snapshot of the node's state. Used for the Status and WatchView RPCs and for
// response headers.
struct NodeStatus {
  ClusterId cluster;
  ClusterUuid cluster_uuid = {};  // Nil until known. Never changes afterward.
  NodeId self;
  std::string name;
  std::vector<Member> members;         // Sorted by ID.
  uint64_t configuration_version = 0;  // Increases with each membership change. 0 if unknown.
  NodeId leader;                       // NodeId() if unknown.
  uint64_t ballot_round = 0;           // Reported as etcd's raft_term.
  NodeId ballot_node;                  // The node that owns the current ballot.
  bool is_leader = false;              // True if this node is the leader and may serve requests.
  Slot chosen;                         // Like etcd's commit index.
  Slot applied;                        // Like etcd's applied index.
  absl::Duration quorum_contact_age;   // Time since last contact with the leader or a quorum.
  absl::Duration stall_duration;       // Age of the oldest running log write, apply or disk read.
  uint64_t db_size_quota_bytes = 0;    // 0 means no quota.
  LoadReport load;
  DamageReport damage = {};
  std::optional<Shortage> drop_out_cause = {};
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_INTERFACE_NODE_STATUS_H_
