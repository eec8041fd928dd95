#include "services/replication/cluster/membership/membership_tracker.h"

#include <utility>

#include "common/base/status_macros.h"
#include "services/replication/cluster/membership/member_attributes.h"

namespace synod::cluster {

MembershipTracker::MembershipTracker(Options options, const Deps& deps, Callbacks callbacks)
    : options_(std::move(options)),
      deps_(deps),
      callbacks_(std::move(callbacks)),
      identity_(options_.identity, deps.clock),
      members_(options_.self, {}, options_.join_version) {}

absl::Status MembershipTracker::Update(const paxos::ConfigurationHistory& configurations) {
  const paxos::Configuration& latest = *configurations.latest().configuration;
  members_.Set(configurations);
  RETURN_IF_ERROR(identity_.Update(latest));
  deps_.status_cache->SetMembers(VersionOf(configurations), MembersOf(latest));
  UpdateLoggedNames(configurations);
  return absl::OkStatus();
}

void MembershipTracker::OnPeerMetadata(NodeId peer, PeerMetadata metadata) {
  deps_.status_cache->SetPeerMetadata(peer, std::move(metadata));
  UpdateLoggedNames(members_.Get());
}

void MembershipTracker::UpdateLoggedNames(const paxos::ConfigurationHistory& configurations) {
  std::map<NodeId, std::string> names = deps_.status_cache->names();
  if (!configurations.empty()) {
    for (const Member& member : MembersOf(*configurations.latest().configuration)) {
      if (!member.name.empty()) names[member.id] = member.name;
    }
  }
  deps_.logger->member_names().Update(names);
}

PeerUrls MembershipTracker::PeersOf(const paxos::ConfigurationHistory& configurations,
                                    Slot applied) const {
  PeerUrls peers = configurations.empty() ? options_.join_peers : PeerUrlsOf(configurations);
  peers.erase(options_.self);
  if (configurations.empty()) return peers;
  for (auto& [peer, urls] : peers) {
    if (!configurations.latest().configuration->Contains(peer) &&
        !configurations.IsVoterAfterSlot(peer, applied)) {
      urls.clear();
    }
  }
  return peers;
}

bool MembershipTracker::CheckIdentity(NodeId listed_id, NodeId peer, const PeerIdentity& remote) {
  using Verdict = ClusterIdentity::Verdict;
  const Verdict verdict = identity_.Check(peer, remote, listed_id != options_.self);
  if (verdict == Verdict::kSameCluster) return true;
  if (verdict == Verdict::kOtherCluster || conflict_reported_.exchange(true)) return false;
  if (verdict == Verdict::kWiped) {  // This node's data directory was lost.
    callbacks_.on_wiped(listed_id);
  } else {
    // This node bootstrapped a second cluster, but `peer` belongs to the existing one.
    callbacks_.on_duplicate_cluster(listed_id, peer, remote.cluster_uuid);
  }
  return false;
}

void MembershipTracker::OnLinkChanged(NodeId peer, const absl::Status& status) {
  deps_.status_cache->SetLinkState(peer, status.ok(), deps_.clock->Monotonic());
  if (status.ok()) {
    deps_.logger->Info("peer connected").With("peer", peer);
    return;
  }
  deps_.logger->Warn("peer unreachable")
      .AsTransition()
      .With("peer", peer)
      .With("error", status.message());
  if (absl::IsNotFound(status) && identity_.ShouldTrustRemovalReport()) {
    ReportRemoval(status.message());
  }
}

absl::StatusOr<JoinResult> MembershipTracker::HandleJoin(
    const std::vector<std::string>& peer_urls) const {
  const paxos::ConfigurationHistory configurations = members_.Get();
  if (configurations.empty()) {
    return absl::UnavailableError("this node has no membership information yet");
  }
  const paxos::Configuration& latest = *configurations.latest().configuration;
  const NodeId member = FindByPeerUrls(latest, peer_urls);
  if (!member) return absl::NotFoundError("no member has these peer URLs");
  return JoinResult{options_.cluster, member, VersionOf(configurations), MembersOf(latest),
                    identity_.uuid()};
}

absl::StatusOr<DiscoveryResult> MembershipTracker::HandleDiscover(
    const std::vector<std::string>& peer_urls) const {
  if (!is_discoverable_) return absl::UnavailableError("the member is stopping");
  const paxos::ConfigurationHistory configurations = members_.Get();
  if (configurations.empty()) {
    return absl::UnavailableError("this node has no membership information yet");
  }
  const paxos::Configuration& latest = *configurations.latest().configuration;
  const NodeId caller = FindByPeerUrls(latest, peer_urls);
  // `identity_` lacks the incarnations that this node's log has recorded since startup. Those
  // belong to peers that have completed a handshake.
  const bool knows_caller = identity_.IdentityFor(caller).receiver_incarnation != 0 ||
                            deps_.status_cache->names().contains(caller);
  return DiscoveryResult{options_.cluster,  options_.self,    VersionOf(configurations),
                         MembersOf(latest), identity_.uuid(), knows_caller};
}

bool MembershipTracker::AwaitsPromotion() const {
  const paxos::ConfigurationHistory configurations = members_.Get();
  if (configurations.empty()) return false;
  const paxos::ConfigMember* self = configurations.latest().configuration->Find(options_.self);
  return self != nullptr && AttributesOf(*self).auto_promote;
}

void MembershipTracker::ReportRemoval(absl::string_view reason) {
  if (removal_handled_.exchange(true)) return;
  deps_.logger->Warn("member removed from cluster; shutting down")
      .AsTransition()
      .With("reason", reason);
  removed_.store(true);
  callbacks_.on_removed();
}

}  // namespace synod::cluster
