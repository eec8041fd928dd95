// The information that members exchange when they connect to each other or join a cluster.
#ifndef SYNOD_SERVICES_REPLICATION_INTERFACE_PEER_INFO_H_
#define SYNOD_SERVICES_REPLICATION_INTERFACE_PEER_INFO_H_

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "absl/strings/string_view.h"
#include "common/base/cluster_uuid.h"
#include "common/base/ids.h"
#include "common/net/url.h"
#include "services/replication/interface/member_change.h"

namespace synod::cluster {

// Takes the place of a cluster token that has been destroyed. A member with this token rejects all
// automatic joins. No flag can contain the null character.
inline constexpr absl::string_view kLostClusterToken("\0lost", 5);

// The peer URLs of each member. A former member has no URLs, because it is no longer dialed.
using PeerUrls = std::map<NodeId, std::vector<Url>>;

// The values that two members compare to verify that they belong to the same cluster. See
// membership/cluster_identity.h.
struct PeerIdentity {
  // Nil if the sender does not know the cluster's UUID yet.
  ClusterUuid cluster_uuid = {};
  // The incarnation of the sender's log: a random number that is generated when the log is created
  // (see paxos/incarnations.h).
  uint64_t incarnation = 0;
  // The receiver's incarnation as recorded by the sender's cluster, or 0 if none has been recorded.
  uint64_t receiver_incarnation = 0;
};

// The metadata that a node advertises when it connects.
struct PeerMetadata {
  std::string name;
  std::vector<std::string> client_urls;
  kv::ClusterVersionRange supported_versions = kv::kSupportedClusterVersions;

  friend bool operator==(const PeerMetadata&, const PeerMetadata&) = default;
};

// The IDs and cluster membership returned to a joining node.
struct JoinResult {
  ClusterId cluster;
  NodeId member;
  uint64_t configuration_version = 0;
  std::vector<Member> members;  // All members of the cluster.
  ClusterUuid cluster_uuid = {};
  std::string cluster_token = {};  // Empty if unknown.
};

// What a seed reports to a node that has no data. If the seed has no data either, `members` is
// empty, and the IDs are those that the seed would have in the cluster that it is waiting to found.
struct DiscoveryResult {
  ClusterId cluster;
  NodeId seed;
  uint64_t configuration_version = 0;
  std::vector<Member> members = {};
  ClusterUuid cluster_uuid = {};  // Nil until the cluster has had a leader.
  // Whether the seed has seen a log of the member that has the caller's peer URLs.
  bool knows_caller = false;
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_INTERFACE_PEER_INFO_H_
