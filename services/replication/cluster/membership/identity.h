// Derives the cluster and member IDs. Every member computes the same IDs from the same flags.
//
// The algorithm matches etcd (server/etcdserver/api/membership), so a cluster that is migrated from
// etcd keeps its IDs. To compute a member ID, concatenate the member's sorted peer URLs and the
// cluster token, hash them with SHA-1, and read the first 64 bits as a big-endian number. The
// cluster ID is computed in the same way from the sorted member IDs, each encoded as eight
// big-endian bytes.
#ifndef SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_IDENTITY_H_
#define SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_IDENTITY_H_

#include <string>
#include <vector>

#include "absl/strings/string_view.h"
#include "common/base/ids.h"
#include "common/net/url.h"
#include "services/paxos/configuration.h"

namespace synod::cluster {

struct IdentifiedMember {
  NodeId id;
  std::string name;
  std::vector<std::string> peer_urls;  // Sorted.
};

struct Identity {
  ClusterId cluster;
  NodeId self;
  std::vector<IdentifiedMember> members;  // Sorted by ID. Includes `self`.
};

NodeId DeriveMemberId(const std::vector<std::string>& sorted_peer_urls, absl::string_view token);

// Precondition: `members` contains `name` exactly once and has no duplicate URLs.
Identity DeriveIdentity(absl::string_view name, const std::vector<ClusterMember>& members,
                        absl::string_view token);

// Returns the first configuration of a new cluster, in which all members are voters.
paxos::Configuration InitialConfiguration(const Identity& identity);

// Returns the cluster token to use after a restore from a backup. The result differs from `token`.
// This keeps out nodes that have the same flags but an empty or old data directory. Those nodes
// could otherwise join the restored cluster and form a quorum without the restored data.
std::string RestoredClusterToken(absl::string_view token);

// Returns the ID of a restored cluster. `derived_id` is the cluster ID that DeriveIdentity()
// returned, and `contents` identifies the restored state. Members that were restored from different
// backups therefore get different cluster IDs and reject each other.
ClusterId RestoredClusterId(ClusterId derived_id, absl::string_view contents);
// Returns whether `id` equals RestoredClusterId(derived_id, contents) for some `contents`.
bool IsRestoredClusterId(ClusterId id, ClusterId derived_id);

std::vector<std::string> SortedUrlStrings(const std::vector<Url>& urls);

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_IDENTITY_H_
