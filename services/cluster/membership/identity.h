// Derives the cluster and member IDs. Every member computes the same IDs from the same flags.
//
// The algorithm matches etcd (server/etcdserver/api/membership), so a cluster that is migrated from
// etcd keeps its IDs. A member ID is the first 64 bits, big-endian, of the SHA-1 hash of the
// member's sorted peer URLs followed by the cluster token. The cluster ID is the same hash of all
// sorted member IDs, each encoded as eight big-endian bytes.
#ifndef SYNOD_SERVICES_CLUSTER_MEMBERSHIP_IDENTITY_H_
#define SYNOD_SERVICES_CLUSTER_MEMBERSHIP_IDENTITY_H_

#include <cstdint>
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

// Precondition: `members` contains `name` exactly once and has no duplicate URLs.
Identity DeriveIdentity(absl::string_view name, const std::vector<ClusterMember>& members,
                        absl::string_view token);

// Returns the first configuration of a new cluster, in which all members are voters.
paxos::Configuration InitialConfiguration(const Identity& identity);

// Returns the token for a cluster that is restored from a backup. The distinct token excludes nodes
// that have the same flags but an empty or old data directory. Otherwise, those nodes could form a
// quorum without the restored data.
std::string RestoredClusterToken(absl::string_view token);

// Returns the ID of a restored cluster. The ID depends on `contents`, which identifies the restored
// state, so that members restored from different backups reject each other.
ClusterId RestoredClusterId(ClusterId derived_id, absl::string_view contents);
// Returns whether `id` equals RestoredClusterId(derived_id, contents) for some `contents`.
bool IsRestoredClusterId(ClusterId id, ClusterId derived_id);

std::vector<std::string> SortedUrlStrings(const std::vector<Url>& urls);

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_CLUSTER_MEMBERSHIP_IDENTITY_H_
