// Decides which member this node is, before it opens or asks anything that depends on it.
//
//   data directory  state     is
//   empty           new       a member of the cluster that the flags found
//   empty           existing  the member that the running cluster knows by its URLs
//   a member's      new       that member, if the flags are those that founded it
//   a member's      existing  that member
//
// where "state" is --initial-cluster-state.
//
// Thread-safety: free functions; asking blocks.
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

// What the members of a running cluster say to a node that knows nothing of it.
struct RunningCluster {
  ClusterId cluster;
  NodeId self;
  uint64_t configuration_version = 0;
  peers::PeerUrls peers;  // the other members
  ClusterUuid cluster_uuid = {};
};

// How members are asked.
struct JoinCallbacks {
  // Asks the member at `url` who has these peer URLs; as peers::AskWhoIAm. Must be thread-safe.
  std::function<absl::StatusOr<peers::JoinResult>(const Url& url,
                                                  const std::vector<std::string>& peer_urls)>
      request_join;
  // Called when nobody answered: pauses. False when that was the last time.
  std::function<bool()> wait_for_retry;
  // True once this node has been told to stop.
  std::function<bool()> stop_requested;
};

// Members that start at the same time need a moment before they answer: for 20 s from now on. The
// clock outlives it. `tls` is used for https URLs and may be null.
JoinCallbacks NetworkJoinCallbacks(const Clock* clock, std::function<bool()> stop_requested,
                                   std::shared_ptr<TlsContext> tls);

// Asks the members that --initial-cluster names for the member with this node's URLs; of several
// answers the one that knows the newest configuration counts. Errors say what to do:
// FailedPrecondition when this node is no member yet, or runs another release; Unavailable when
// nobody answers as long as there are pauses; Cancelled when it was told to stop.
//
// If `expected` is not nil, responses from other clusters are ignored. Otherwise responses from two
// clusters are a FailedPrecondition error.
absl::StatusOr<RunningCluster> DiscoverCluster(const NodeOptions& options,
                                               const JoinCallbacks& callbacks,
                                               ClusterUuid expected = {});

struct NodeIdentity {
  ClusterId cluster;
  NodeId self;

  // The configuration that the cluster was founded with, if the flags are those that founded it.
  std::optional<paxos::Configuration> initial_configuration;

  // When the cluster had to be asked.
  std::optional<RunningCluster> running;

  // Whether the data directory was made from a backup.
  bool restored = false;

  // Of the configuration that a joining node was told it is a member by; 0 when it was not.
  uint64_t join_version() const { return running ? running->configuration_version : 0; }
};

// By the table above. Errors are those of AskRunningCluster, and of a data directory that cannot be
// read.
absl::StatusOr<NodeIdentity> Bootstrap(const NodeOptions& options, const JoinCallbacks& callbacks);

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_BOOTSTRAP_H_
