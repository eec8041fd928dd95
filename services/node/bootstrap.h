// Determines the identity of this node at startup.
//
//   data directory  state     identity
//   empty           new       a member of a new cluster, derived from the flags
//   empty           existing  the member of the running cluster that has this node's peer URLs
//   initialized     new       the stored member, if it matches the flags
//   initialized     existing  the stored member
//
// The "state" column is the value of --initial-cluster-state.
//
// Thread safety: all functions are stateless. They may block on network I/O.
#ifndef SYNOD_SERVICES_NODE_BOOTSTRAP_H_
#define SYNOD_SERVICES_NODE_BOOTSTRAP_H_

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "common/base/clock.h"
#include "common/base/ids.h"
#include "services/node/options.h"
#include "services/paxos/configuration.h"
#include "services/peers/peer_transport.h"

namespace synod::node {

// What a new node learns from the running cluster when it joins.
struct RunningCluster {
  ClusterId cluster;
  NodeId self;
  uint64_t configuration_version = 0;
  cluster::PeerUrls peers;  // Excludes this node.
  ClusterUuid cluster_uuid = {};
};

// Callbacks used to query the members of a running cluster.
struct JoinCallbacks {
  // Asks the node at `url` which member has the given `peer_urls`. See peers::RequestJoin(). Must
  // be thread-safe.
  std::function<absl::StatusOr<cluster::JoinResult>(const Url& url,
                                                    const std::vector<std::string>& peer_urls)>
      request_join;
  // Called when no member has responded. Waits until the next attempt is due and returns true, or
  // returns false to stop retrying.
  std::function<bool()> wait_for_retry;
  // Returns true once shutdown has been requested.
  std::function<bool()> stop_requested;
};

// Returns callbacks that use the network. They keep retrying for up to 20 seconds from now, because
// the other members may still be starting. `clock` must outlive the callbacks. `tls` is used for
// https URLs and may be null.
JoinCallbacks NetworkJoinCallbacks(const Clock* clock, std::function<bool()> stop_requested,
                                   std::shared_ptr<TlsContext> tls);

// Asks the other members in --initial-cluster to look up this node by its peer URLs. If several
// members respond, the response with the newest cluster configuration is used. Returns
// FailedPrecondition if this node is not a member yet or runs a different release, Unavailable if
// no member responds before the retries are exhausted, and Cancelled on shutdown.
//
// If `expected_uuid` is not nil, responses from other clusters are ignored. If `expected_uuid` is
// nil and more than one cluster responds, returns FailedPrecondition.
absl::StatusOr<RunningCluster> DiscoverCluster(const NodeOptions& options,
                                               const JoinCallbacks& callbacks,
                                               ClusterUuid expected_uuid = {});

struct NodeIdentity {
  ClusterId cluster;
  NodeId self;

  // The first configuration of the cluster. Set only if this node's flags match the flags that were
  // used to create the cluster.
  std::optional<paxos::Configuration> initial_configuration;

  // Set if the identity was obtained from a running cluster.
  std::optional<RunningCluster> running_cluster;

  // Whether the data directory was restored from a backup.
  bool restored = false;
};

// Determines the identity according to the table above. Fails if DiscoverCluster() fails or the
// data directory cannot be read.
absl::StatusOr<NodeIdentity> Bootstrap(const NodeOptions& options, const JoinCallbacks& callbacks);

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_BOOTSTRAP_H_
