// Determines the identity of this node at startup.
//
//   data directory  state     identity
//   empty           new       a member of a new cluster, derived from the flags
//   empty           existing  the member of the running cluster that has this node's peer URLs
//   empty           auto      waits until the node can bootstrap or join a cluster
//                             (cluster/membership/join_decision.h)
//   initialized     any       the stored member
//   just restored   auto      as for "empty"; the restored data is used only for a bootstrap
//   removed         auto      as for "empty" if --instance-id has changed; otherwise waits for
//                             shutdown, so that a restart does not undo the member's removal
//
// The "state" column is the value of --initial-cluster-state.
//
// As in etcd, a node with data ignores the initial flags. The exception is a node with state "new"
// whose cluster has never had a leader. Its first configuration is defined only by those flags, so
// the flags must still match the data directory.
//
// Thread safety: all functions are stateless. They may block on network and disk I/O.
#ifndef SYNOD_SERVICES_NODE_BOOTSTRAP_H_
#define SYNOD_SERVICES_NODE_BOOTSTRAP_H_

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/log/logger.h"
#include "common/tls/tls_context.h"
#include "services/node/config/options.h"
#include "services/paxos/configuration.h"
#include "services/replication/cluster/membership/join_decision.h"
#include "services/replication/peers/peer_transport.h"
#include "services/storage/log/identity.h"

namespace synod::node {

// What a new node learns from the running cluster when it joins.
struct RunningCluster {
  ClusterId cluster;
  NodeId self;
  uint64_t configuration_version = 0;
  cluster::PeerUrls peers;  // Excludes this node.
  ClusterUuid cluster_uuid = {};
  std::string cluster_token = {};  // Empty if unknown.
};

// Returns this node's advertised peer URLs, sorted.
std::vector<std::string> LocalPeerUrls(const NodeOptions& options);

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

// Returns FailedPrecondition if the data directory evidently belongs to another member or to
// another cluster. `configuration` is the latest configuration that the directory holds.
absl::Status CheckDataDirOwner(const NodeOptions& options, const NodeIdentity& identity,
                               const paxos::Configuration& configuration);

struct AutoBootstrapDeps {
  std::shared_ptr<TlsContext> client_tls;  // Used to dial https URLs. May be null.
  std::function<bool()> stop_requested;
  Logger* logger;
  const Clock* clock;
};

// Determines the identity according to the table above. While the data directory is empty, listens
// on the peer port so that other empty nodes can discover this one. Returns Cancelled on shutdown.
// All other errors are local, such as a port in use. An unavailable peer is never an error.
absl::StatusOr<NodeIdentity> AutoBootstrap(const NodeOptions& options,
                                           const AutoBootstrapDeps& deps);

// Returns the name of another member of --initial-cluster that is running in an established
// cluster, or an empty string if none responds. Fails only if the TLS files are invalid.
absl::StatusOr<std::string> FindRunningMember(const NodeOptions& options);

// Returns whether the voter `self` must keep running for the quorum of the voters that are not
// stopping. It need not if all of them are. A stopping member must fail discovery before it calls
// this function, so that two members never count on each other.
bool IsNeededForQuorum(const NodeOptions& options, TlsContext* tls, NodeId self,
                       const std::vector<cluster::Member>& members);

// Runs `attempt` with backoff for as long as it returns Unavailable, and logs those errors as the
// reason for waiting. Returns the first other result, or Cancelled on shutdown.
absl::Status WaitForCluster(const AutoBootstrapDeps& deps,
                            absl::FunctionRef<absl::Status()> attempt);

// Asks the seeds and `known_members` for a few seconds whether `member` was removed
// (cluster::IsRemovalConfirmed()). If so, moves its data aside and returns true. Returns only disk
// errors. Precondition: the data directory is closed.
absl::StatusOr<bool> RetireIfRemoved(const NodeOptions& options, const AutoBootstrapDeps& deps,
                                     const cluster::FormerMember& member,
                                     const std::vector<cluster::Member>& known_members);

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_BOOTSTRAP_H_
