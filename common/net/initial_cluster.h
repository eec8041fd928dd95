// Defaults and validation for the flags that identify a member of a new cluster. synod-node and
// `synodctl snapshot restore` must interpret these flags identically, because both derive the
// member and cluster IDs from them.
//
// Thread safety: all functions are pure.
#ifndef SYNOD_COMMON_NET_INITIAL_CLUSTER_H_
#define SYNOD_COMMON_NET_INITIAL_CLUSTER_H_

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "common/net/url.h"

namespace synod {

inline constexpr char kDefaultMemberName[] = "default";
inline constexpr char kDefaultClusterToken[] = "etcd-cluster";
inline constexpr char kDefaultPeerUrl[] = "http://localhost:2380";

// All members of a new cluster vote, so this is the limit on the voters of a configuration.
inline constexpr size_t kMaxInitialMembers = 63;

// Returns the default value of --data-dir for the member named `name`.
std::string DefaultDataDir(absl::string_view name);

// Each field is the value of the synod-node flag with the same name.
struct InitialClusterFlags {
  absl::string_view name = kDefaultMemberName;
  // If empty, the cluster consists of this member only.
  absl::string_view initial_cluster = {};
  // If empty, the member's URLs come from `initial_cluster`, or from `listen_peer_urls` if
  // `initial_cluster` is empty too.
  absl::string_view initial_advertise_peer_urls = {};
  absl::string_view listen_peer_urls = kDefaultPeerUrl;
  // True for --initial-cluster-state=existing, with which the list may include learners.
  bool is_joining = false;
};

// Returns the members of the initial cluster, including the member named `flags.name`. Returns
// InvalidArgument if a value is malformed or the values contradict each other. The error message
// names the offending flag.
absl::StatusOr<std::vector<ClusterMember>> ParseInitialCluster(const InitialClusterFlags& flags);

}  // namespace synod

#endif  // SYNOD_COMMON_NET_INITIAL_CLUSTER_H_
