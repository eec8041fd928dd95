// Tracks the membership as of the last applied slot, and this member's place in it. The tracker
// validates the identity of peers, serves join requests, and detects that this member must stop.
//
// The tracker is created before the peer transport and the group, because peers may connect while
// the group is still starting.
//
// Thread safety: all methods are thread-safe, but calls to Update() must not overlap.
#ifndef SYNOD_SERVICES_CLUSTER_MEMBERSHIP_MEMBERSHIP_TRACKER_H_
#define SYNOD_SERVICES_CLUSTER_MEMBERSHIP_MEMBERSHIP_TRACKER_H_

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
#include "services/cluster/interface/peer_info.h"
#include "services/cluster/membership/applied_members.h"
#include "services/cluster/membership/cluster_identity.h"
#include "services/cluster/status/status_cache.h"

namespace synod::cluster {

class MembershipTracker {
 public:
  struct Options {
    ClusterId cluster;
    NodeId self;
    ClusterIdentity::Options identity = {};
    // The configuration version and the other members, as reported in the join response. Zero and
    // empty if this node did not send a join request.
    uint64_t join_version = 0;
    PeerUrls join_peers = {};
  };

  // All dependencies must outlive the tracker.
  struct Deps {
    StatusCache* status_cache;
    Logger* logger;
    const Clock* clock;
  };

  // Each callback reports a reason for the owner to stop this member. They may run on any thread.
  struct Callbacks {
    // This member was removed from the cluster. Runs at most once.
    std::function<void()> on_removed;
    // The other members have recorded a different log for this member, so its promises are lost.
    std::function<void()> on_wiped;
    // This member has bootstrapped a second cluster with the flags of the cluster `existing_uuid`.
    std::function<void(NodeId peer, ClusterUuid existing_uuid)> on_duplicate_cluster;
  };

  MembershipTracker(Options options, const Deps& deps, Callbacks callbacks);

  // Publishes the applied configuration history, which must not be empty. Returns DataLoss if the
  // history belongs to another cluster.
  absl::Status Update(const paxos::ConfigurationHistory& configurations);

  // Returns the other members that this member must connect to. Until a configuration has been
  // applied, returns the members from the join response.
  PeerUrls PeersOf(const paxos::ConfigurationHistory& configurations) const;

  // Returns whether `peer` belongs to this cluster. May run `on_wiped` or `on_duplicate_cluster`.
  bool AcceptIdentity(NodeId peer, const PeerIdentity& remote);

  // Records that the connection to `peer` has opened (OK) or failed. NotFound means that the peer
  // reports this member as removed.
  void OnLinkChanged(NodeId peer, const absl::Status& status);

  // Looks up the member with these peer URLs for a node that wants to join. Returns NotFound if
  // there is no such member, and Unavailable if this member does not know the membership yet.
  absl::StatusOr<JoinResult> HandleJoin(const std::vector<std::string>& peer_urls) const;

  // These two methods receive the group's notifications of the same names (group::Host).
  void OnWiped() { callbacks_.on_wiped(); }
  void OnRemoved() { ReportRemoval("applied the membership change that removes this member"); }

  // Stops reporting removals. Called when the member is already shutting down.
  void IgnoreRemoval() { removal_handled_.store(true); }

  // Returns the slot of the configuration in the join response, or Slot() if there was none.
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
  std::atomic<bool> conflict_reported_{false};
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_CLUSTER_MEMBERSHIP_MEMBERSHIP_TRACKER_H_
