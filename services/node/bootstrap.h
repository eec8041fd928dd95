// Determines the identity of this node at startup.
//
//   data directory  state     identity
//   empty           new       a bootstrap member, derived from the flags
//   empty           existing  the member of the running cluster that has this node's peer URLs
//   initialized     new       the stored member, if it matches the flags
//   initialized     existing  the stored member
//
// The "state" column is the value of --initial-cluster-state.
//
// Thread safety: these are free functions that may block on the network.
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

// Information that a joining node obtains from the running cluster.
struct RunningCluster {
  ClusterId cluster;
  NodeId self;
  uint64_t configuration_version = 0;
  cluster::PeerUrls peers;  // Excludes this node.
  ClusterUuid cluster_uuid = {};
};

// Callbacks used to query the members of a running cluster.
struct JoinCallbacks {
  // Queries `url` for the member that has `peer_urls`, like peers::RequestJoin(). Must be
  // thread-safe.
  std::function<absl::StatusOr<cluster::JoinResult>(const Url& url,
                                                    const std::vector<std::string>& peer_urls)>
      request_join;
  // Called when no member has responded. Waits before the next attempt, or returns false to stop
  // retrying.
  std::function<bool()> wait_for_retry;
  // Returns true once shutdown has been requested.
  std::function<bool()> stop_requested;
};

// Returns callbacks that use the network. They retry for 20 s from now, because the other members
// may still be starting. `clock` must outlive the callbacks. `tls` is used for https URLs and may
// be null.
JoinCallbacks NetworkJoinCallbacks(const Clock* clock, std::function<bool()> stop_requested,
                                   std::shared_ptr<TlsContext> tls);

// Queries the members in --initial-cluster for the member that has this node's peer URLs, and uses
// the response with the newest configuration. Returns FailedPrecondition if this node is not a
// member yet or runs a different release, Unavailable if no member responds before the retries are
// exhausted, and Cancelled on shutdown.
//
// If `expected_uuid` is not nil, responses from other clusters are ignored. Otherwise, responses
// from two clusters cause a FailedPrecondition error.
absl::StatusOr<RunningCluster> DiscoverCluster(const NodeOptions& options,
                                               const JoinCallbacks& callbacks,
                                               ClusterUuid expected_uuid = {});

struct NodeIdentity {
  ClusterId cluster;
  NodeId self;

  // Initial configuration. Set only if the flags match those that the cluster was created with.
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
