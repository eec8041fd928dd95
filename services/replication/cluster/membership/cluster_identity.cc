#include "services/replication/cluster/membership/cluster_identity.h"

#include <utility>

#include "absl/strings/str_cat.h"

namespace synod::cluster {
namespace {

bool IsIncarnationMismatch(uint64_t expected, uint64_t actual) {  // Unique log IDs; 0 is unknown.
  return expected != 0 && expected != actual;
}

}  // namespace

ClusterIdentity::ClusterIdentity(Options options, const Clock* clock)
    : options_(std::move(options)),
      clock_(clock),
      uuid_(options_.uuid),
      members_(options_.bootstrap_members),
      incarnations_(options_.peer_incarnations) {}

ClusterUuid ClusterIdentity::GenerateCandidateUuid() const {
  if (options_.restored || options_.is_newly_recovered)
    return ClusterUuid::GenerateRestored(clock_->Wall());
  return ClusterUuid::Generate(clock_->Wall());
}

ClusterUuid ClusterIdentity::uuid() const {
  absl::MutexLock lock(&mutex_);
  return uuid_;
}

bool ClusterIdentity::IsNewCluster() const {
  absl::MutexLock lock(&mutex_);
  const bool is_founder = !options_.uuid || options_.is_newly_recovered;
  return is_founder && uuid_ && clock_->Wall() - uuid_.generated_at() < kNewClusterPeriod;
}

absl::Status ClusterIdentity::Update(const paxos::Configuration& configuration) {
  absl::MutexLock lock(&mutex_);
  if (const ClusterUuid chosen_uuid = configuration.cluster_uuid()) {
    if (uuid_ && uuid_ != chosen_uuid) {
      return absl::DataLossError(absl::StrCat(
          "the replicated state belongs to cluster ", chosen_uuid.ToString(),
          ", but the data directory belongs to ", uuid_.ToString(), "; replace this member"));
    }
    uuid_ = chosen_uuid;
  }
  members_.clear();
  for (const paxos::ConfigMember& member : configuration.members()) {
    members_.insert(member.id);
    if (member.incarnation != 0) incarnations_[member.id] = member.incarnation;
  }
  return absl::OkStatus();
}

PeerIdentity ClusterIdentity::IdentityFor(NodeId peer) const {
  absl::MutexLock lock(&mutex_);
  return {uuid_, options_.incarnation, members_.contains(peer) ? IncarnationOf(peer) : 0};
}

ClusterIdentity::Verdict ClusterIdentity::Check(NodeId peer, const PeerIdentity& remote,
                                                bool expects_other_member) const {
  absl::MutexLock lock(&mutex_);
  const bool own_incarnation_mismatch =
      IsIncarnationMismatch(remote.receiver_incarnation, options_.incarnation) ||
      (expects_other_member && remote.cluster_uuid && !uuid_);
  const bool is_same_cluster =
      uuid_ && remote.cluster_uuid
          ? uuid_ == remote.cluster_uuid
          : !own_incarnation_mismatch &&
                !IsIncarnationMismatch(IncarnationOf(peer), remote.incarnation);
  if (is_same_cluster) return Verdict::kSameCluster;
  if (!own_incarnation_mismatch || options_.restored) return Verdict::kOtherCluster;
  // If this node is the sole member of a new cluster, it needs no votes from peers. If it were
  // merely restarted, it would go on to create a second cluster. kDuplicateCluster prevents this by
  // stopping the node permanently.
  if (!uuid_) return members_.size() == 1 ? Verdict::kDuplicateCluster : Verdict::kWiped;
  // The two nodes belong to different clusters. Keep running if each cluster lists both nodes as
  // members. The peer may be using an outdated data directory, so there is no way to tell which
  // cluster is the original.
  const bool is_newly_bootstrapped = !members_.empty() && members_ == options_.bootstrap_members &&
                                     clock_->Wall() - uuid_.generated_at() < kNewClusterPeriod;
  return is_newly_bootstrapped && !members_.contains(peer) ? Verdict::kDuplicateCluster
                                                           : Verdict::kOtherCluster;
}

uint64_t ClusterIdentity::IncarnationOf(NodeId peer) const {
  const auto found = incarnations_.find(peer);
  return found == incarnations_.end() ? 0 : found->second;
}

}  // namespace synod::cluster
