// Decides whether a peer belongs to this node's cluster or to another one with the same IDs.
//
// Two members that both know their cluster UUID compare it. A founding member does not know the
// UUID until it has applied the first leader's configuration, so in that case the members compare
// log incarnations instead: neither may know the other by a different log.
//
// Thread-safety: thread-safe.
#ifndef SYNOD_SERVICES_NODE_CLUSTER_IDENTITY_H_
#define SYNOD_SERVICES_NODE_CLUSTER_IDENTITY_H_

#include <cstdint>
#include <map>
#include <set>

#include "absl/base/thread_annotations.h"
#include "absl/status/status.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/clock.h"
#include "common/base/cluster_uuid.h"
#include "common/base/ids.h"
#include "services/paxos/configuration.h"
#include "services/peers/peer_identity.h"

namespace synod::node {

class ClusterIdentity {
 public:
  // How long a cluster counts as newly founded. An older cluster never stops for another one, so a
  // forgotten member of its predecessor cannot cause an outage.
  static constexpr absl::Duration kNewClusterPeriod = absl::Hours(1);

  struct Options {
    ClusterUuid uuid = {};     // nil if the data directory does not record one
    uint64_t incarnation = 0;  // the incarnation of this node's log
    // The incarnations of other members that this node's log records.
    std::map<NodeId, uint64_t> peer_incarnations = {};
    // The members of the first configuration. Empty if this node joined later.
    std::set<NodeId> founders = {};
    bool restored = false;  // this node's data directory was made from a backup
  };

  enum class Verdict {
    kSameCluster,
    // Reject the peer and keep running.
    kOtherCluster,
    // Stop. The peer's cluster knows this node by an earlier log, and this node has no cluster.
    kWiped,
    // Stop permanently. This node founds, or has just founded, a second cluster with the flags of
    // the peer's cluster, which has since added members and still lists this node.
    kDuplicateCluster,
  };

  // `clock` must outlive this object.
  ClusterIdentity(Options options, const Clock* clock);

  // Returns a new UUID for this node to propose if it becomes the cluster's first leader.
  ClusterUuid GenerateCandidate() const;

  // Nil until it is known. It never changes afterward.
  ClusterUuid uuid() const;

  // Takes the UUID and the members from the newest applied configuration. Returns DataLoss, and
  // changes nothing, if the configuration has a different UUID than the known one.
  absl::Status Update(const paxos::Configuration& configuration);

  // Returns what this node sends to `peer`.
  peers::PeerIdentity IdentityFor(NodeId peer) const;

  // Checks what `peer` has sent.
  Verdict Check(NodeId peer, const peers::PeerIdentity& remote) const;

  // Whether a peer's statement that this node was removed can be believed. A restored member that
  // does not know its UUID yet may have reached a member of the cluster that it replaces.
  bool AcceptsRemoval() const { return !options_.restored || uuid(); }

 private:
  uint64_t IncarnationOf(NodeId peer) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const Options options_;
  const Clock* const clock_;

  mutable absl::Mutex mutex_;
  ClusterUuid uuid_ ABSL_GUARDED_BY(mutex_);
  std::set<NodeId> members_ ABSL_GUARDED_BY(mutex_);
  std::map<NodeId, uint64_t> incarnations_ ABSL_GUARDED_BY(mutex_);  // includes former members
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_CLUSTER_IDENTITY_H_
