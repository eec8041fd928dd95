// Tracks the cluster membership as of the last applied slot. The tracker also validates the
// identity of peers, serves join requests, and detects conditions that require this member to stop,
// such as its removal from the cluster.
//
// The tracker is created before the peer transport and the Paxos group, because peers may connect
// while the group is still starting.
//
// Thread safety: all methods are thread-safe, but calls to Update() must not overlap.
#ifndef SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_MEMBERSHIP_TRACKER_H_
#define SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_MEMBERSHIP_TRACKER_H_

#include <atomic>
#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "common/base/clock.h"
#include "common/base/cluster_uuid.h"
#include "common/base/ids.h"
#include "common/log/logger.h"
#include "services/replication/cluster/membership/applied_members.h"
#include "services/replication/cluster/membership/cluster_identity.h"
#include "services/replication/cluster/status/status_cache.h"
#include "services/replication/interface/peer_info.h"

namespace synod::cluster {

class MembershipTracker {
 public:
  struct Options {
    ClusterId cluster;
    NodeId self;
    ClusterIdentity::Options identity = {};
    // The configuration version and the other members, as reported to this node when it joined the
    // cluster. Both fields are unset if this node did not send a join request.
    uint64_t join_version = 0;
    PeerUrls join_peers = {};
  };

  // All dependencies must outlive the tracker.
  struct Deps {
    StatusCache* status_cache;
    Logger* logger;
    const Clock* clock;
  };

  // The owner must stop this member when any of these callbacks runs. They may run on any thread.
  struct Callbacks {
    // This member was removed from the cluster. Runs at most once.
    std::function<void()> on_removed;
    // This member's data directory was wiped, so it has lost its Paxos promises. This is detected
    // because the other members remember the ID of its previous log.
    std::function<void(NodeId listed_id)> on_wiped;
    // This member was started with the bootstrap flags of an existing cluster and has formed a
    // second cluster. `existing_uuid` identifies the existing cluster, and `peer` is one of its
    // members.
    std::function<void(NodeId listed_id, NodeId peer, ClusterUuid existing_uuid)>
        on_duplicate_cluster;
  };

  MembershipTracker(Options options, const Deps& deps, Callbacks callbacks);

  // Updates the membership from the history of applied configurations, which must not be empty.
  // Returns DataLoss if the history belongs to another cluster.
  absl::Status Update(const paxos::ConfigurationHistory& configurations);

  // Returns the other members that this member must connect to. Until a configuration has been
  // applied, returns the members from the join response. A removed voter is dialed as long as it
  // votes in a slot above `applied`, because it may know none of the running members. After that, a
  // recently removed member is included without URLs, so that it can still learn of its removal.
  PeerUrls PeersOf(const paxos::ConfigurationHistory& configurations, Slot applied) const;

  // Returns whether `peer` belongs to this cluster. May run `on_wiped` or `on_duplicate_cluster`.
  bool AcceptIdentity(NodeId peer, const PeerIdentity& remote) {
    return CheckIdentity(options_.self, peer, remote);
  }
  // Likewise, for a peer that lists this node under `listed_id`. The callbacks receive that ID.
  bool CheckIdentity(NodeId listed_id, NodeId peer, const PeerIdentity& remote);

  // Passes the member names from `configurations` and from handshakes to the logger. Update() and
  // OnPeerMetadata() do this automatically.
  void UpdateLoggedNames(const paxos::ConfigurationHistory& configurations);

  // Records the name and the other metadata that `peer` sent in its handshake.
  void OnPeerMetadata(NodeId peer, PeerMetadata metadata);

  // Records that the connection to `peer` was established (`status` is OK) or has failed. NotFound
  // means that, according to the peer, this member was removed from the cluster.
  void OnLinkChanged(NodeId peer, const absl::Status& status);

  // Handles a node's join request by looking up the member that has `peer_urls`. Returns NotFound
  // if there is no such member, and Unavailable if this member does not know the membership yet.
  absl::StatusOr<JoinResult> HandleJoin(const std::vector<std::string>& peer_urls) const;

  // Describes this member and its cluster to a node that has `peer_urls` and no data. Returns
  // Unavailable if this member does not know the membership yet, or after StopDiscovery().
  absl::StatusOr<DiscoveryResult> HandleDiscover(const std::vector<std::string>& peer_urls) const;
  void StopDiscovery() { is_discoverable_ = false; }

  // Returns true if this member is going to be a voter but has not been promoted yet.
  bool AwaitsPromotion() const;

  // Handlers for the group::Host notifications with the same names.
  void OnWiped() { callbacks_.on_wiped(options_.self); }
  void OnRemoved() { ReportRemoval("applied the membership change that removes this member"); }

  // Returns true once `on_removed` has been called.
  bool removed() const { return removed_.load(); }

  // Stops reporting removals. Called when the member is already shutting down.
  void IgnoreRemoval() { removal_handled_.store(true); }

  // Returns the slot in which the join response's configuration was chosen, or Slot() if this node
  // did not send a join request. A configuration's version is that slot plus one.
  Slot join_slot() const {
    return Slot(options_.join_version == 0 ? 0 : options_.join_version - 1);
  }

  const AppliedMembers& members() const { return members_; }
  const ClusterIdentity& identity() const { return identity_; }

 private:
  void ReportRemoval(absl::string_view reason);

  const Options options_;
  const Deps deps_;
  const Callbacks callbacks_;
  ClusterIdentity identity_;
  AppliedMembers members_;
  std::atomic<bool> removal_handled_{false};
  std::atomic<bool> removed_{false};
  std::atomic<bool> is_discoverable_{true};
  std::atomic<bool> conflict_reported_{false};  // on_wiped or on_duplicate_cluster has run.
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_MEMBERSHIP_TRACKER_H_
