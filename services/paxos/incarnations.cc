#include "services/paxos/incarnations.h"

#include <utility>

namespace synod::paxos {

std::vector<NodeId> Incarnations::UnacknowledgedVoters(
    const ConfigurationHistory& configurations) const {
  std::vector<NodeId> unacknowledged;
  // Acknowledgments matter only until the initial configuration is replaced. After that, a node may
  // start voting only if a configuration lists the node's incarnation (the ID of its log, see
  // incarnations.h).
  if (may_vote_ || wiped_ || configurations.latest().chosen_at) return unacknowledged;
  const Configuration& initial = *configurations.latest().configuration;
  if (!initial.IsVoter(self_)) return unacknowledged;
  for (const NodeId voter : initial.voters()) {
    if (voter != self_ && !acknowledged_by_.contains(voter)) unacknowledged.push_back(voter);
  }
  return unacknowledged;
}

Greeting Incarnations::MakeGreeting(NodeId peer, bool response_wanted) const {
  Greeting greeting{incarnation_, may_vote_, 0, response_wanted};
  const auto entry = incarnations_.find(peer);
  if (entry != incarnations_.end()) greeting.receiver_incarnation = entry->second;
  return greeting;
}

std::optional<PeerIncarnationsRecord> Incarnations::OnGreeting(NodeId from,
                                                               const Greeting& greeting) {
  if (may_vote_) return std::nullopt;
  if (greeting.receiver_incarnation == incarnation_) {
    acknowledged_by_.insert(from);
  } else if (greeting.receiver_incarnation != 0) {
    wiped_ = true;
    return std::nullopt;
  }
  if (!incarnations_.try_emplace(from, greeting.incarnation).second) return std::nullopt;
  return PeerIncarnationsRecord{incarnations_};
}

std::optional<Configuration> Incarnations::ConfigurationWithIncarnations(
    const ConfigurationHistory& configurations) const {
  if (!may_vote_ || configurations.latest().chosen_at) return std::nullopt;
  std::vector<ConfigMember> members = configurations.latest().configuration->members();
  for (ConfigMember& member : members) {
    const auto entry = incarnations_.find(member.id);
    if (member.id != self_ && entry == incarnations_.end()) return std::nullopt;
    member.incarnation = member.id == self_ ? incarnation_ : entry->second;
  }
  return Configuration(std::move(members));
}

std::optional<MayVoteRecord> Incarnations::TryEnableVoting(
    const ConfigurationHistory& configurations) {
  if (may_vote_ || wiped_) return std::nullopt;
  const Configuration& latest = *configurations.latest().configuration;
  const ConfigMember* self = latest.Find(self_);
  if (self == nullptr || !self->voter) return std::nullopt;
  if (self->incarnation != 0 && self->incarnation != incarnation_) {
    wiped_ = true;
    return std::nullopt;
  }
  const bool is_recorded_in_configuration = self->incarnation == incarnation_;
  const bool is_acknowledged_by_all =
      !configurations.latest().chosen_at && UnacknowledgedVoters(configurations).empty();
  if (!is_recorded_in_configuration && !is_acknowledged_by_all) return std::nullopt;
  may_vote_ = true;
  for (const ConfigMember& member : latest.members()) {
    if (member.incarnation == 0 || member.id == self_) continue;
    incarnations_[member.id] = member.incarnation;
  }
  return MayVoteRecord{incarnations_};
}

}  // namespace synod::paxos
