#include "services/replication/peers/peer_admission.h"

#include <algorithm>
#include <utility>

#include "services/paxos/configuration.h"

namespace synod::peers {
namespace {

// The identity check also passes if neither side knows enough to tell. An unknown caller needs
// positive proof. A member that missed the first election has no UUID, but its cluster has recorded
// the incarnation of its log.
bool ProvesSameCluster(const cluster::PeerIdentity& self, const cluster::PeerIdentity& caller) {
  if (self.cluster_uuid) return caller.cluster_uuid == self.cluster_uuid;
  return self.incarnation != 0 && caller.receiver_incarnation == self.incarnation;
}

}  // namespace

void PeerAdmission::SetMembers(cluster::PeerUrls members, uint64_t configuration_version) {
  peers_ = std::move(members);
  configuration_version_ = configuration_version;
  std::erase_if(newer_members_,
                [&](const auto& member) { return member.second <= configuration_version; });
  for (const auto& [id, version] : newer_members_) peers_.try_emplace(id);
}

PeerAdmission::Verdict PeerAdmission::Admit(const Party& self, const Party& caller) {
  if (!configuration_version_) return Verdict::kNotReady;
  if (peers_.contains(caller.id)) return Verdict::kAdmitted;
  // A later configuration lacks the caller, and IDs are never reused.
  if (caller.configuration_version < *configuration_version_) return Verdict::kRemoved;

  // A member without a state has applied no configuration, but has received one when it joined.
  const bool is_newer =
      caller.configuration_version > std::max(*configuration_version_, self.configuration_version);
  if (!is_newer || !ProvesSameCluster(self.identity, caller.identity) || !caller.id ||
      caller.id == self.id || newer_members_.size() >= paxos::Configuration::kMaxMembers) {
    return Verdict::kUnknown;
  }
  newer_members_[caller.id] = caller.configuration_version;
  peers_.try_emplace(caller.id);
  return Verdict::kAdmitted;
}

}  // namespace synod::peers
