// Decides whether a peer belongs to this node's cluster or to another cluster that has the same
// cluster ID and member IDs. The IDs can collide because they are derived from the command-line
// flags.
//
// If both members know their cluster UUID, they compare UUIDs. The first leader chooses the UUID,
// so a bootstrap member does not know it until it has applied that leader's configuration. If
// either member lacks the UUID, they compare log incarnations instead. An incarnation is a random
// ID that a log receives when it is created. Each member's incarnation must match the one that its
// peer has recorded for it.
//
// Thread safety: thread-safe.
#ifndef SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_CLUSTER_IDENTITY_H_
#define SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_CLUSTER_IDENTITY_H_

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
#include "services/replication/interface/peer_info.h"

namespace synod::cluster {

class ClusterIdentity {
 public:
  // How long a cluster is considered new. Only members of a new cluster can get the
  // kDuplicateCluster verdict. Without this limit, a leftover member of a previous cluster could
  // shut down a cluster that has been in use for a long time.
  static constexpr absl::Duration kNewClusterPeriod = absl::Hours(1);

  struct Options {
    ClusterUuid uuid = {};     // Nil if the data directory does not record a UUID.
    uint64_t incarnation = 0;  // The incarnation of this node's log.
    // The incarnations of other members, as recorded in this node's log.
    std::map<NodeId, uint64_t> peer_incarnations = {};
    // The members of the first configuration. Empty if this node joined later.
    std::set<NodeId> bootstrap_members = {};
    bool restored = false;  // Whether the data directory was restored from a backup.
    // Whether this is the first start after a restore or a recovery. A recovery has chosen `uuid`.
    bool is_newly_recovered = false;
  };

  enum class Verdict {
    kSameCluster,
    // Reject the peer and keep running.
    kOtherCluster,
    // This node must stop because its data directory was wiped. The node has no cluster UUID, and
    // its log incarnation differs from the one that the peer has recorded.
    kWiped,
    // This node must stop permanently. It was restarted with its original flags but without its
    // data, and is bootstrapping, or has just bootstrapped, a second cluster. The peer belongs to
    // the original cluster, which has grown since it was bootstrapped and still lists this node as
    // a member.
    kDuplicateCluster,
  };

  // `clock` must outlive this object.
  ClusterIdentity(Options options, const Clock* clock);

  // Returns a new UUID. This node proposes the UUID if it becomes the cluster's first leader.
  ClusterUuid GenerateCandidateUuid() const;

  // Returns the cluster UUID, or nil if it is not known yet. Once set, the UUID never changes.
  ClusterUuid uuid() const;

  // Returns whether this process took part in bootstrapping, restoring or recovering the cluster,
  // and the cluster is less than kNewClusterPeriod old.
  bool IsNewCluster() const;

  // Takes the UUID and the member list from the latest applied configuration. Returns DataLoss, and
  // changes nothing, if the configuration's UUID differs from the known UUID.
  absl::Status Update(const paxos::Configuration& configuration);

  // Returns the identity that this node sends to `peer`.
  PeerIdentity IdentityFor(NodeId peer) const;

  // Checks the identity received from `peer`. If `expects_other_member`, the peer lists another
  // member ID at this node's address.
  Verdict Check(NodeId peer, const PeerIdentity& remote, bool expects_other_member = false) const;

  // Returns whether to trust a peer's report that this node was removed. A member that was restored
  // from a backup ignores such reports until it knows its cluster UUID, because the peer may belong
  // to the old cluster.
  bool ShouldTrustRemovalReport() const { return !options_.restored || uuid(); }

 private:
  uint64_t IncarnationOf(NodeId peer) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const Options options_;
  const Clock* const clock_;

  mutable absl::Mutex mutex_;
  ClusterUuid uuid_ ABSL_GUARDED_BY(mutex_);
  std::set<NodeId> members_ ABSL_GUARDED_BY(mutex_);
  std::map<NodeId, uint64_t> incarnations_ ABSL_GUARDED_BY(mutex_);  // Includes former members.
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_CLUSTER_IDENTITY_H_
