// Decides what a node without data does under --initial-cluster-state=auto: bootstrap a cluster,
// join one, or wait. The node asks its seeds (the other members of --initial-cluster) and decides
// again after each round of responses.
//
// - If a seed belongs to a cluster that has a UUID, the node joins under a new ID. It never takes
//   over an existing ID, because it may have voted under that ID with a log that it has lost.
// - The node bootstraps a cluster only if every seed responds, has the same initial flags, and has
//   never seen a log of this node. A voter of a new cluster votes only after it has seen the logs
//   of all other initial members (paxos/incarnations.h), so no seed can have voted yet.
// - In all other cases, the node waits.
//
// Thread safety: all functions are pure.
#ifndef SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_JOIN_DECISION_H_
#define SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_JOIN_DECISION_H_

#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "absl/status/statusor.h"
#include "common/base/cluster_uuid.h"
#include "common/net/url.h"
#include "services/replication/cluster/membership/identity.h"
#include "services/replication/interface/member_change.h"
#include "services/replication/interface/peer_info.h"

namespace synod::cluster {

struct SeedReport {
  std::string name;
  Url url;  // The URL that was dialed.
  absl::StatusOr<DiscoveryResult> result;
};

struct JoinInputs {
  JoinMember self;  // The member that this node would join as. `replaced_id` is ignored.
  // The cluster that the flags describe. Not set if they do not list this node.
  std::optional<Identity> initial_identity = {};
  std::vector<SeedReport> seeds = {};
  // The name of a member of an existing cluster that has recently dialed this node, if any. Such a
  // member need not be a seed.
  std::optional<std::string> dialed_by = {};
};

struct JoinDecision {
  struct Wait {
    std::string reason;  // One line for the operator.
  };
  struct Bootstrap {};
  // Send `member` to the seeds in turn until one accepts it, and then ask the seeds again.
  struct Request {
    JoinMember member;
    ClusterUuid cluster_uuid;
    std::vector<Url> seeds;
  };
  // JoinResult means that the cluster has added this node.
  std::variant<Wait, Bootstrap, Request, JoinResult> step;
};

JoinDecision DecideJoin(const JoinInputs& inputs);

// A member that has reason to believe that it was removed.
struct FormerMember {
  ClusterId cluster;
  ClusterUuid cluster_uuid;  // Nil if the member has not recorded it.
  NodeId id;
  uint64_t configuration_version = 0;  // The newest version that is known to include the member.
};

// Returns whether `reports` show that `member` was removed, so that it may retire its data. Two
// voters of its cluster (or the only voter) must report a newer configuration that lacks the
// member, and the newest reported configuration must lack it too.
bool IsRemovalConfirmed(const FormerMember& member, const std::vector<SeedReport>& reports);

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_JOIN_DECISION_H_
