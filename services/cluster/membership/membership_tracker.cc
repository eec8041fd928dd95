#include "services/cluster/membership/membership_tracker.h"

#include <utility>

#include "services/cluster/membership/member_attributes.h"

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
  if (auto status = identity_.Update(latest); !status.ok()) return status;
  deps_.status_cache->SetMembers(VersionOf(configurations), MembersOf(latest));
  return absl::OkStatus();
}

PeerUrls MembershipTracker::PeersOf(const paxos::ConfigurationHistory& configurations) const {
  PeerUrls peers = configurations.empty() ? options_.join_peers : PeerUrlsOf(configurations);
  peers.erase(options_.self);
  return peers;
}

bool MembershipTracker::AcceptIdentity(NodeId peer, const PeerIdentity& remote) {
  using Verdict = ClusterIdentity::Verdict;
  const Verdict verdict = identity_.Check(peer, remote);
  if (verdict == Verdict::kSameCluster) return true;
  if (verdict == Verdict::kOtherCluster || conflict_reported_.exchange(true)) return false;
  if (verdict == Verdict::kWiped) {  // This node's data directory was lost.
    callbacks_.on_wiped();
  } else {
    // This node bootstrapped a second cluster, but `peer` belongs to the existing one.
    callbacks_.on_duplicate_cluster(peer, remote.cluster_uuid);
  }
  return false;
}

void MembershipTracker::OnLinkChanged(NodeId peer, const absl::Status& status) {
  deps_.status_cache->SetLinkState(peer, status.ok(), deps_.clock->Monotonic());
  if (status.ok()) {
    deps_.logger->Info("peer connected").With("peer", HexId(peer));
    return;
  }
  deps_.logger->Warn("peer unreachable").With("peer", HexId(peer)).With("error", status.message());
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

void MembershipTracker::ReportRemoval(absl::string_view reason) {
  if (removal_handled_.exchange(true)) return;
  deps_.logger->Warn("member removed from cluster; shutting down").With("reason", reason);
  callbacks_.on_removed();
}

}  // namespace synod::cluster
