#include "tests/sim/checks/observer.h"

#include <algorithm>
#include <utility>

#include "tests/sim/world/format.h"

namespace synod::sim {

Observer::Observer(World& world, int nodes, int voters, uint64_t window)
    : world_(world), acceptors_(static_cast<size_t>(nodes)), window_(window) {
  Epoch& first = epochs_.emplace_back();
  for (int i = 1; i <= voters; ++i) first.voters.emplace_back(i);
  first.members = first.voters;
}

void Observer::Fail(NodeId node, std::string error) {
  if (error.empty()) return;
  world_.verdict.Fail(Concat("node ", node, ": ", error));
}

void Observer::OnProposed(const paxos::Command& command) {
  const auto [it, is_new] = proposed_.emplace(command.id, HashBytes(command.payload));
  if (!is_new && it->second != HashBytes(command.payload)) {
    Fail(command.id.origin, "O3: two different commands have the same ID");
  }
  if (command.kind == paxos::CommandKind::kConfiguration) pending_changes_.insert(command.id);
}

void Observer::OnRecovered(NodeId node, const paxos::RecoveredState& state, bool log_damaged) {
  Fail(node, Acceptor(node).OnRecovered(state, log_damaged));
  for (const paxos::AcceptedValue& accepted : state.accepted) {
    Vote(node, accepted.slot, accepted.ballot, accepted.value);
  }
  for (const paxos::ChosenValue& chosen : state.chosen) {
    CheckChosen(node, chosen.slot, chosen.value, "recovered");
  }
  if (state.applied < durable_[node]) {
    Fail(node, Concat("A4: restarted with the state of slot ", state.applied, " although slot ",
                      durable_[node], " was durable"));
  }
  skipped_to_[node] = Slot();
  delivered_[node] = state.applied;
  applied_[node] = state.applied;
}

void Observer::OnLogged(NodeId node, const std::vector<paxos::Record>& records) {
  for (const paxos::Record& record : records) Fail(node, Acceptor(node).OnLogged(record));
}

void Observer::OnDurable(NodeId node, const std::vector<paxos::Record>& records) {
  for (const paxos::Record& record : records) {
    Fail(node, Acceptor(node).OnDurable(record));
    if (const auto* accepted = std::get_if<paxos::AcceptedRecord>(&record.body)) {
      Vote(node, accepted->slot, accepted->ballot, accepted->value);
    } else if (const auto* learned = std::get_if<paxos::LearnedRecord>(&record.body)) {
      CheckChosen(node, learned->slot, learned->value, "learned");
    }
  }
}

void Observer::Vote(NodeId node, Slot slot, const paxos::Ballot& ballot,
                    const paxos::Value& value) {
  if (!ballot) return;                 // The value was learned, not voted for.
  if (Acceptor(node).wiped()) return;  // A wiped node only learns (incarnations.h).
  VoteTally& tally = votes_[{slot, ballot}];
  const uint64_t hash = HashOf(value);
  if (tally.voters == 0) tally.value = hash;
  if (tally.value != hash) {
    Fail(node, Concat("O6: two values accepted in slot ", slot, " at ballot ", ballot));
  }
  tally.voters |= uint64_t{1} << node.value();
  if (slot > chosen_prefix_ + window_) {
    Fail(node, Concat("O8: slot ", slot, " received a vote, but slots are chosen only through ",
                      chosen_prefix_));
    return;
  }
  const std::vector<NodeId>& voters = EpochAt(slot).voters;
  const auto has = [&tally](NodeId voter) { return (tally.voters >> voter.value() & 1) != 0; };
  const auto votes = static_cast<size_t>(std::count_if(voters.begin(), voters.end(), has));
  if (votes >= voters.size() / 2 + 1) Choose(node, slot, value);
}

bool Observer::WasMember(NodeId node) const {
  return std::any_of(epochs_.begin(), epochs_.end(), [node](const Epoch& epoch) {
    return std::find(epoch.members.begin(), epoch.members.end(), node) != epoch.members.end();
  });
}

const Observer::Epoch& Observer::EpochAt(Slot slot) const {
  const Epoch* epoch = &epochs_.front();
  for (const Epoch& later : epochs_) {
    if (later.effective_from <= slot) epoch = &later;
  }
  return *epoch;
}

void Observer::CountChange(const Epoch& before, const paxos::Configuration& next) {
  const auto contains = [](const std::vector<NodeId>& nodes, NodeId node) {
    return std::find(nodes.begin(), nodes.end(), node) != nodes.end();
  };
  for (const paxos::ConfigMember& member : next.members()) {
    if (!contains(before.members, member.id)) world_.coverage.Hit(CoveragePoint::kNonVotingAdded);
    if (member.voter && !contains(before.voters, member.id)) {
      world_.coverage.Hit(CoveragePoint::kPromoted);
    }
  }
}

// Advances the gap-free prefix of chosen slots and applies its configuration changes.
void Observer::Advance() {
  for (auto at = chosen_.find(chosen_prefix_.next()); at != chosen_.end();
       at = chosen_.find(chosen_prefix_.next())) {
    const auto& [slot, value] = *at;
    chosen_prefix_ = slot;
    if (value.kind() != paxos::Value::Kind::kConfiguration) continue;
    // A change that is chosen above a gap stays pending until the prefix reaches it.
    pending_changes_.erase(value.configuration().id);
    const auto change = paxos::ConfigurationChange::Parse(value.configuration().payload);
    const Epoch& newest = epochs_.back();
    if (!change.ok() || change->based_on != newest.chosen_at || slot < newest.effective_from) {
      world_.coverage.Hit(CoveragePoint::kChangeSuperseded);
      continue;
    }
    CountChange(newest, change->next);
    if (change->next.voters() != newest.voters) voters_since_ = slot + window_;
    Epoch next{slot, slot + window_, change->next.voters(), {}};
    for (const paxos::ConfigMember& member : change->next.members()) {
      next.members.push_back(member.id);
    }
    epochs_.push_back(std::move(next));
  }
}

bool Observer::Settled() const {
  const Epoch& newest = epochs_.back();
  if (!pending_changes_.empty() || newest.effective_from > chosen_prefix_.next()) return false;
  const auto is_caught_up = [this](NodeId voter) {
    const auto durable = durable_.find(voter);
    return durable != durable_.end() && durable->second.next() >= voters_since_;
  };
  const auto known = std::count_if(newest.voters.begin(), newest.voters.end(), is_caught_up);
  return !voters_since_ || static_cast<size_t>(known) >= newest.voters.size() / 2 + 1;
}

void Observer::OnWiped(NodeId node) {
  Acceptor(node).OnWiped();
  durable_[node] = Slot();
}

void Observer::Choose(NodeId node, Slot slot, const paxos::Value& value) {
  const auto [it, is_first] = chosen_.emplace(slot, value);
  if (!is_first) {
    if (!(it->second == value)) Fail(node, Concat("O1: slot ", slot, " has two chosen values"));
    return;
  }
  world_.Record(node, "chosen", {{"slot", slot.value()}, {"value", HashOf(value)}});
  Advance();
  for (const paxos::CommandView& command : CommandsOf(value)) {
    const auto known = proposed_.find(command.id);
    if (known == proposed_.end() && IsInitialIncarnationChange(value)) continue;
    if (known == proposed_.end() || known->second != HashBytes(command.payload)) {
      Fail(node, Concat("O2: slot ", slot, " chose a command that was never proposed"));
    }
    const auto [first, is_new] = chosen_in_.emplace(command.id, slot);
    if (!is_new) {
      Fail(node, Concat("O3: command ", command.id.origin, "/", command.id.sequence,
                        " chosen in slots ", first->second, " and ", slot));
    }
  }
}

// Returns true for the only command that replicas generate themselves, which adds every member's
// incarnation to the initial configuration (incarnations.h). It does not add, remove, or promote
// members.
bool Observer::IsInitialIncarnationChange(const paxos::Value& value) const {
  if (value.kind() != paxos::Value::Kind::kConfiguration) return false;
  const auto change = paxos::ConfigurationChange::Parse(value.configuration().payload);
  return change.ok() && !change->based_on && change->next.voters() == epochs_.front().voters &&
         change->next.members().size() == epochs_.front().members.size();
}

void Observer::CheckChosen(NodeId node, Slot slot, const paxos::Value& value,
                           absl::string_view context) {
  const auto found = chosen_.find(slot);
  if (found == chosen_.end()) {
    Fail(node, Concat("O4: slot ", slot, " ", context, " before any value is chosen in it"));
  } else if (!(found->second == value)) {
    Fail(node, Concat("O1: slot ", slot, " ", context,
                      " with a value that differs from the chosen value"));
  }
}

void Observer::CheckChosenThrough(NodeId node, Slot slot, absl::string_view context) {
  if (slot > chosen_prefix_) {
    Fail(node, Concat("O4: watermark ", slot, " in ", context, ", but chosen only through ",
                      chosen_prefix_));
  }
}

void Observer::CheckBallotOwner(NodeId node, uint64_t boot_id, const paxos::Ballot& ballot) {
  const Owner owner{node, boot_id};
  const auto [it, is_new] = owners_.emplace(ballot, owner);
  if (ballot.node != node || !(it->second == owner)) {
    Fail(node, Concat("O6: ballot ", ballot, " belongs to boot ", it->second.boot_id, " of node ",
                      it->second.node, ", but was used by boot ", boot_id));
  }
}

void Observer::OnSend(const paxos::Message& message, uint64_t boot_id) {
  const NodeId node = message.from;
  Fail(node, Acceptor(node).OnSend(message.body));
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
        proposed_values_.emplace(std::pair(accept->slot, accept->ballot), hash);
    if (it->second != hash) {
      Fail(node, Concat("O6: two values proposed in slot ", accept->slot, " at ", accept->ballot));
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
  const Slot to = skipped_to_[node];
  const bool skips = delivered_[node] < to && chosen.slot == to.next();
  if (chosen.slot != delivered_[node].next() && !skips) {
    Fail(node, Concat("O5: slot ", chosen.slot, " delivered after ", delivered_[node]));
  }
  delivered_[node] = chosen.slot;
  CheckChosen(node, chosen.slot, chosen.value, "delivered");
}

std::optional<Slot> Observer::MemberSince(NodeId node) const {
  for (const Epoch& epoch : epochs_) {
    if (std::find(epoch.members.begin(), epoch.members.end(), node) != epoch.members.end()) {
      return epoch.chosen_at;
    }
  }
  return std::nullopt;
}

void Observer::OnInstalled(NodeId node, Slot slot) {
  if (slot < applied_[node]) {
    Fail(node, Concat("O5: a snapshot of slot ", slot, " replaced the state of ", applied_[node]));
  }
  CheckChosenThrough(node, slot, "a snapshot");
  Acceptor(node).OnInstalled(slot);
  applied_[node] = slot;
}

void Observer::OnApplied(NodeId node, Slot slot, uint64_t results_hash) {
  if (slot != applied_[node].next() || slot > delivered_[node]) {
    Fail(node, Concat("O5: slot ", slot, " applied after ", applied_[node]));
  }
  applied_[node] = slot;
  const auto [it, is_first] = results_.emplace(slot, results_hash);
  if (it->second != results_hash) {
    Fail(node, Concat("O7: slot ", slot, " produced different results on different replicas"));
  }
}

void Observer::OnAcknowledged(NodeId node, const paxos::CommandId& command) {
  if (!chosen_in_.contains(command)) {
    Fail(node, Concat("O4: command ", command.origin, "/", command.sequence,
                      " acknowledged before it is chosen"));
  }
}

void Observer::OnLeader(NodeId node, uint64_t boot_id, const paxos::Ballot& ballot) {
  CheckBallotOwner(node, boot_id, ballot);
  ++elections_;
  world_.Record(node, "leader", {{"round", ballot.round}});
}

std::vector<paxos::Value> Observer::ChosenLog() const {
  std::vector<paxos::Value> log;
  for (Slot slot(1); slot <= chosen_prefix_; ++slot) log.push_back(chosen_.at(slot));
  return log;
}

}  // namespace synod::sim
