#include "tests/sim/checks/observer.h"

#include <algorithm>
#include <utility>

#include "services/replication/cluster/membership/member_attributes.h"
#include "tests/sim/world/format.h"

namespace synod::sim {

Observer::Observer(World& world, int num_nodes, int num_voters, uint64_t window)
    : world_(world), acceptors_(static_cast<size_t>(num_nodes)), window_(window) {
  Epoch& first = epochs_.emplace_back();
  for (int i = 1; i <= num_voters; ++i) first.voters.emplace_back(i);
  first.members = first.voters;
}

void Observer::FailIfError(NodeId node,
                           std::string error) {  // Codes O1, A4, ...: docs/internals/testing.md
  if (error.empty()) return;
  world_.verdict.Fail(Concat("node ", node, ": ", error));
}

void Observer::OnProposed(const paxos::Command& command) {
  const auto [it, is_new] =
      proposed_payload_hashes_.emplace(command.id, HashBytes(command.payload));
  if (!is_new && it->second != HashBytes(command.payload)) {
    FailIfError(command.id.origin, "O3: two different commands have the same ID");
  }
  if (command.kind == paxos::CommandKind::kConfiguration) pending_changes_.insert(command.id);
}

void Observer::OnRecovered(NodeId node, const paxos::RecoveredState& state, bool log_damaged) {
  FailIfError(node, AcceptorOf(node).OnRecovered(state, log_damaged));
  for (const paxos::AcceptedValue& accepted : state.accepted) {
    RecordVote(node, accepted.slot, accepted.ballot, accepted.value);
  }
  for (const paxos::ChosenValue& chosen : state.chosen) {
    CheckChosen(node, chosen.slot, chosen.value, "recovered");
  }
  if (state.applied < durable_slots_[node]) {
    FailIfError(node, Concat("A4: restarted with the state of slot ", state.applied,
                             " although slot ", durable_slots_[node], " was durable"));
  }
  snapshot_slots_[node] = Slot();
  delivered_slots_[node] = state.applied;
  applied_slots_[node] = state.applied;
}

void Observer::OnLogged(NodeId node, const std::vector<paxos::Record>& records) {
  for (const paxos::Record& record : records) FailIfError(node, AcceptorOf(node).OnLogged(record));
}

void Observer::OnDurable(NodeId node, const std::vector<paxos::Record>& records) {
  for (const paxos::Record& record : records) {
    FailIfError(node, AcceptorOf(node).OnDurable(record));
    if (const auto* accepted = std::get_if<paxos::AcceptedRecord>(&record)) {
      RecordVote(node, accepted->slot, accepted->ballot, accepted->value);
    } else if (const auto* learned = std::get_if<paxos::LearnedRecord>(&record)) {
      CheckChosen(node, learned->slot, learned->value, "learned");
    }
  }
}

void Observer::RecordVote(NodeId node, Slot slot, const paxos::Ballot& ballot,
                          const paxos::Value& value) {
  if (!ballot) return;                   // The value was learned, not voted for.
  if (AcceptorOf(node).wiped()) return;  // A wiped node never votes (incarnations.h).
  VoteTally& tally = votes_[{slot, ballot}];
  const uint64_t hash = HashOf(value);
  if (tally.voters == 0) tally.value_hash = hash;
  if (tally.value_hash != hash) {
    FailIfError(node, Concat("O6: two values accepted in slot ", slot, " at ballot ", ballot));
  }
  tally.voters |= uint64_t{1} << node.value();
  if (slot > chosen_through_ + window_) {
    FailIfError(node,
                Concat("O8: slot ", slot, " received a vote, but slots are chosen only through ",
                       chosen_through_));
    return;
  }
  const std::vector<NodeId>& voters = EpochAt(slot).voters;
  const auto has_voted = [&tally](NodeId voter) {
    return (tally.voters >> voter.value() & 1) != 0;
  };
  const auto num_votes =
      static_cast<size_t>(std::count_if(voters.begin(), voters.end(), has_voted));
  if (num_votes >= voters.size() / 2 + 1) MarkChosen(node, slot, value);
}

bool Observer::WasMember(NodeId node) const {
  return std::any_of(epochs_.begin(), epochs_.end(), [node](const Epoch& epoch) {
    return std::find(epoch.members.begin(), epoch.members.end(), node) != epoch.members.end();
  });
}

const Observer::Epoch& Observer::EpochAt(Slot slot) const {
  const Epoch* epoch = &epochs_.front();
  for (const Epoch& candidate : epochs_) {
    if (candidate.effective_from <= slot) epoch = &candidate;
  }
  return *epoch;
}

void Observer::RecordChangeCoverage(const Epoch& previous, const paxos::Configuration& next) {
  const auto contains = [](const std::vector<NodeId>& nodes, NodeId node) {
    return std::find(nodes.begin(), nodes.end(), node) != nodes.end();
  };
  for (const paxos::ConfigMember& member : next.members()) {
    if (!contains(previous.members, member.id)) world_.coverage.Hit(CoveragePoint::kNonVoterAdded);
    if (member.voter && !contains(previous.voters, member.id)) {
      world_.coverage.Hit(CoveragePoint::kMemberPromoted);
      if (contains(previous.members_to_promote, member.id)) {
        world_.coverage.Hit(CoveragePoint::kMemberPromotedAutomatically);
      }
    }
  }
}

// Extends the contiguous prefix of chosen slots and applies any configuration changes in the added
// slots.
void Observer::AdvanceChosenPrefix() {
  for (auto it = chosen_values_.find(chosen_through_.next()); it != chosen_values_.end();
       it = chosen_values_.find(chosen_through_.next())) {
    const auto& [slot, value] = *it;
    chosen_through_ = slot;
    if (chosen_hook_) chosen_hook_(value);
    if (value.kind() != paxos::Value::Kind::kConfiguration) continue;
    // A change stays pending until its own slot and all earlier slots are chosen.
    pending_changes_.erase(value.configuration().id);
    const auto change = paxos::ConfigurationChange::Parse(value.configuration().payload);
    const Epoch& latest = epochs_.back();
    if (!change.ok() || change->base_slot != latest.chosen_at || slot < latest.effective_from) {
      world_.coverage.Hit(CoveragePoint::kChangeSuperseded);
      continue;
    }
    RecordChangeCoverage(latest, change->next);
    if (change->next.voters() != latest.voters) voters_effective_from_ = slot + window_;
    Epoch next{slot, slot + window_, change->next.voters(), {}};
    for (const paxos::ConfigMember& member : change->next.members()) {
      next.members.push_back(member.id);
      if (cluster::AttributesOf(member).auto_promote) next.members_to_promote.push_back(member.id);
    }
    epochs_.push_back(std::move(next));
  }
}

bool Observer::IsMembershipSettled() const {
  const Epoch& latest = epochs_.back();
  if (num_pending_client_changes_ > 0 || !latest.members_to_promote.empty()) return false;
  if (!pending_changes_.empty() || latest.effective_from > chosen_through_.next()) return false;
  const auto is_caught_up = [this](NodeId voter) {
    const auto durable = durable_slots_.find(voter);
    return durable != durable_slots_.end() && durable->second.next() >= voters_effective_from_;
  };
  const auto num_caught_up_voters =
      std::count_if(latest.voters.begin(), latest.voters.end(), is_caught_up);
  return !voters_effective_from_ ||
         static_cast<size_t>(num_caught_up_voters) >= latest.voters.size() / 2 + 1;
}

void Observer::OnWiped(NodeId node) {
  AcceptorOf(node).OnWiped();
  durable_slots_[node] = Slot();
}

void Observer::MarkChosen(NodeId node, Slot slot, const paxos::Value& value) {
  const auto [it, is_first] = chosen_values_.emplace(slot, value);
  if (!is_first) {
    if (!(it->second == value))
      FailIfError(node, Concat("O1: slot ", slot, " has two chosen values"));
    return;
  }
  world_.Record(node, "chosen", {{"slot", slot.value()}, {"value", HashOf(value)}});
  AdvanceChosenPrefix();
  for (const paxos::CommandView& command : CommandsOf(value)) {
    const auto proposal = proposed_payload_hashes_.find(command.id);
    if (proposal == proposed_payload_hashes_.end() && IsInitialIncarnationChange(value)) continue;
    if (proposal == proposed_payload_hashes_.end() ||
        proposal->second != HashBytes(command.payload)) {
      FailIfError(node, Concat("O2: slot ", slot, " holds a command that was never proposed"));
    }
    const auto [existing, is_new] = chosen_slot_by_command_.emplace(command.id, slot);
    if (!is_new) {
      FailIfError(node, Concat("O3: command ", command.id.origin, "/", command.id.sequence,
                               " was chosen in slots ", existing->second, " and ", slot));
    }
  }
}

// Returns true if `value` is the change that adds the members' incarnations (the IDs of their logs,
// see incarnations.h) to the initial configuration. This change is the only command that replicas
// generate on their own. It does not add, remove, or promote members.
bool Observer::IsInitialIncarnationChange(const paxos::Value& value) const {
  if (value.kind() != paxos::Value::Kind::kConfiguration) return false;
  const auto change = paxos::ConfigurationChange::Parse(value.configuration().payload);
  return change.ok() && !change->base_slot && change->next.voters() == epochs_.front().voters &&
         change->next.members().size() == epochs_.front().members.size();
}

void Observer::CheckChosen(NodeId node, Slot slot, const paxos::Value& value,
                           absl::string_view context) {
  const auto found = chosen_values_.find(slot);
  if (found == chosen_values_.end()) {
    FailIfError(node,
                Concat("O4: slot ", slot, " was ", context, " before a value was chosen in it"));
  } else if (!(found->second == value)) {
    FailIfError(node, Concat("O1: slot ", slot, " was ", context,
                             " with a value that differs from the chosen value"));
  }
}

void Observer::CheckChosenThrough(NodeId node, Slot slot, absl::string_view context) {
  if (slot > chosen_through_) {
    FailIfError(node, Concat("O4: ", context, " claims that slots are chosen through ", slot,
                             ", but they are chosen only through ", chosen_through_));
  }
}

void Observer::CheckBallotOwner(NodeId node, uint64_t boot_id, const paxos::Ballot& ballot) {
  const BallotOwner owner{node, boot_id};
  const auto [it, is_new] = ballot_owners_.emplace(ballot, owner);
  if (ballot.node != node || !(it->second == owner)) {
    FailIfError(node, Concat("O6: ballot ", ballot, " belongs to boot ", it->second.boot_id,
                             " of node ", it->second.node, ", but was used by boot ", boot_id));
  }
}

void Observer::OnSend(const paxos::Message& message, uint64_t boot_id) {
  const NodeId node = message.from;
  FailIfError(node, AcceptorOf(node).OnSend(message.body));
  if (const auto* prepare = std::get_if<paxos::Prepare>(&message.body)) {
    CheckBallotOwner(node, boot_id, prepare->ballot);
    CheckChosenThrough(node, prepare->chosen_through, "Prepare");
  } else if (const auto* promise = std::get_if<paxos::Promise>(&message.body)) {
    CheckChosenThrough(node, std::max(promise->chosen_through, promise->reported_above), "Promise");
  } else if (const auto* accept = std::get_if<paxos::Accept>(&message.body)) {
    CheckBallotOwner(node, boot_id, accept->ballot);
    CheckChosenThrough(node, accept->chosen_through, "Accept");
    const uint64_t hash = HashOf(accept->value);
    const auto [it, is_new] =
        proposed_value_hashes_.emplace(std::pair(accept->slot, accept->ballot), hash);
    if (it->second != hash) {
      FailIfError(node, Concat("O6: two values proposed in slot ", accept->slot, " at ballot ",
                               accept->ballot));
    }
  } else if (const auto* heartbeat = std::get_if<paxos::Heartbeat>(&message.body)) {
    CheckBallotOwner(node, boot_id, heartbeat->ballot);
    CheckChosenThrough(node, heartbeat->chosen_through, "Heartbeat");
  } else if (const auto* learned = std::get_if<paxos::Learned>(&message.body)) {
    for (const paxos::ChosenValue& chosen : learned->values) {
      CheckChosen(node, chosen.slot, chosen.value, "sent for catch-up");
    }
  }
}

void Observer::OnDelivered(NodeId node, const paxos::ChosenValue& chosen) {
  // After a snapshot is installed, delivery resumes at the slot following the snapshot.
  const Slot snapshot_slot = snapshot_slots_[node];
  const bool directly_follows_snapshot =
      delivered_slots_[node] < snapshot_slot && chosen.slot == snapshot_slot.next();
  if (chosen.slot != delivered_slots_[node].next() && !directly_follows_snapshot) {
    FailIfError(node, Concat("O5: slot ", chosen.slot, " was delivered directly after slot ",
                             delivered_slots_[node]));
  }
  delivered_slots_[node] = chosen.slot;
  CheckChosen(node, chosen.slot, chosen.value, "delivered");
}

std::optional<Observer::Epoch> Observer::FirstEpochOf(NodeId node) const {
  for (const Epoch& epoch : epochs_) {
    if (std::find(epoch.members.begin(), epoch.members.end(), node) != epoch.members.end()) {
      return epoch;
    }
  }
  return std::nullopt;
}

void Observer::OnInstalled(NodeId node, Slot slot) {
  if (slot < applied_slots_[node]) {
    FailIfError(node, Concat("O5: a snapshot of slot ", slot, " replaced the state at slot ",
                             applied_slots_[node]));
  }
  CheckChosenThrough(node, slot, "a snapshot");
  AcceptorOf(node).OnInstalled(slot);
  applied_slots_[node] = slot;
}

void Observer::OnApplied(NodeId node, Slot slot, std::optional<uint64_t> results_hash) {
  if (slot != applied_slots_[node].next() || slot > delivered_slots_[node]) {
    FailIfError(
        node, Concat("O5: slot ", slot, " was applied directly after slot ", applied_slots_[node]));
  }
  applied_slots_[node] = slot;
  if (!results_hash) return;
  const auto [it, is_first] = result_hashes_.emplace(slot, *results_hash);
  if (it->second != results_hash) {
    FailIfError(node,
                Concat("O7: slot ", slot, " produced different results on different replicas"));
  }
}

void Observer::OnAcknowledged(NodeId node, const paxos::CommandId& command) {
  if (!chosen_slot_by_command_.contains(command)) {
    FailIfError(node, Concat("O4: command ", command.origin, "/", command.sequence,
                             " was acknowledged before it was chosen"));
  }
}

void Observer::OnLeader(NodeId node, uint64_t boot_id, const paxos::Ballot& ballot) {
  CheckBallotOwner(node, boot_id, ballot);
  ++num_elections_;
  world_.Record(node, "leader", {{"round", ballot.round}});
}

std::vector<paxos::Value> Observer::ChosenLog() const {
  std::vector<paxos::Value> log;
  for (Slot slot(1); slot <= chosen_through_; ++slot) log.push_back(chosen_values_.at(slot));
  return log;
}

}  // namespace synod::sim
