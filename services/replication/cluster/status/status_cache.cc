#include "services/replication/cluster/status/status_cache.h"

#include <algorithm>

namespace synod::cluster {

void StatusCache::Publish(const paxos::ReplicaStatus& status, MonotonicTime last_contact) {
  bool changed = false;
  {
    absl::MutexLock lock(&mutex_);
    changed = status.leader_ballot != replica_status_.leader_ballot ||
              status.leader_serving != replica_status_.leader_serving;
    replica_status_ = status;
    last_contact_ = last_contact;
    has_leader_.store(static_cast<bool>(status.leader), std::memory_order_relaxed);
  }
  ballot_round_.store(status.promised.round, std::memory_order_relaxed);
  if (changed) change_hook_.Call();
}

void StatusCache::SetMembers(uint64_t configuration_version, std::vector<Member> members) {
  {
    absl::MutexLock lock(&mutex_);
    base_status_.configuration_version = configuration_version;
    base_status_.members = std::move(members);
  }
  change_hook_.Call();
}

void StatusCache::SetPeerMetadata(NodeId node, PeerMetadata metadata) {
  {
    absl::MutexLock lock(&mutex_);
    PeerMetadata& known = peer_metadata_[node];
    if (known == metadata) return;
    known = std::move(metadata);
  }
  change_hook_.Call();
}

void StatusCache::PublishProgress(std::vector<paxos::MemberProgress> progress) {
  absl::MutexLock lock(&mutex_);
  progress_ = std::move(progress);
}

void StatusCache::SetImpairedPeers(std::set<NodeId> peers) {
  absl::MutexLock lock(&mutex_);
  impaired_peers_ = std::move(peers);
}

std::set<NodeId> StatusCache::impaired_peers() const {
  absl::MutexLock lock(&mutex_);
  return impaired_peers_;
}

void StatusCache::SetDroppedOutPeers(std::set<NodeId> peers) {
  absl::MutexLock lock(&mutex_);
  dropped_out_peers_ = std::move(peers);
}

void StatusCache::SetLinkState(NodeId peer, bool up, MonotonicTime now) {
  absl::MutexLock lock(&mutex_);
  if (up) {
    link_up_times_.emplace(peer, now);
  } else {
    link_up_times_.erase(peer);
  }
}

std::map<NodeId, MonotonicTime> StatusCache::link_up_times() const {
  absl::MutexLock lock(&mutex_);
  return link_up_times_;
}

std::vector<paxos::MemberProgress> StatusCache::progress() const {
  absl::MutexLock lock(&mutex_);
  return progress_;
}

std::map<NodeId, std::string> StatusCache::names() const {
  absl::MutexLock lock(&mutex_);
  std::map<NodeId, std::string> names;
  for (const auto& [node, metadata] : peer_metadata_) names[node] = metadata.name;
  return names;
}

bool StatusCache::IsSealed(uint64_t configuration_version) const {
  absl::MutexLock lock(&mutex_);
  return configuration_version <= replica_status_.sealed_slot.next().value();  // See VersionOf().
}

StatusCache::Leadership StatusCache::leadership() const {
  absl::MutexLock lock(&mutex_);
  return {base_status_.self, replica_status_.leader, replica_status_.leader_serving};
}

NodeStatus StatusCache::Read(MonotonicTime now) const {
  absl::MutexLock lock(&mutex_);
  NodeStatus status = base_status_;
  for (Member& member : status.members) {
    member.has_dropped_out = dropped_out_peers_.contains(member.id);
    const auto metadata = peer_metadata_.find(member.id);
    if (metadata == peer_metadata_.end()) continue;
    if (member.name.empty()) member.name = metadata->second.name;
    member.client_urls = metadata->second.client_urls;
    if (member.id == status.self || link_up_times_.contains(member.id)) {
      member.supported_versions = metadata->second.supported_versions;
    }
  }
  status.leader = replica_status_.leader;
  const paxos::Ballot& ballot =
      replica_status_.leader_ballot ? replica_status_.leader_ballot : replica_status_.promised;
  status.ballot_round = ballot.round;
  status.ballot_node = ballot.node;
  status.is_leader = replica_status_.leader_serving;
  status.chosen = replica_status_.chosen_through;
  status.quorum_contact_age = std::max(absl::ZeroDuration(), now - last_contact_);
  return status;
}

}  // namespace synod::cluster
