// Membership handling: incarnations, reconfiguration, leadership transfer, snapshots and log
// repair. A node's watermark is the slot through which it knows every chosen value.
// MaybeSealConfiguration() explains "sealed". An incarnation is the random ID of a node's log.
// Nodes exchange incarnations in Greeting messages (see incarnations.h).
#include <algorithm>
#include <utility>

#include "services/paxos/replica_core.h"

namespace synod::paxos {

// Moves newly chosen values from the learner to the delivery queue. Also updates the configuration
// history. The values are not applied yet, so the history can be ahead of the state machine.
void Replica::Core::CollectChosenValues() {
  bool configuration_changed = false;
  for (ChosenValue& chosen : learner_.TakeChosen()) {
    const size_t previous_history_size = history_.size();
    configuration_changed |= history_.Choose(chosen.slot, chosen.value, options_.window);
    configuration_changed |= history_.size() != previous_history_size;
    undelivered_values_.push_back(std::move(chosen));
  }
  // Drop the proposer's state for the chosen slots, because the history may no longer contain their
  // configurations.
  if (leadership_) leadership_->proposer.DiscardThrough(learner_.chosen_through());
  if (configuration_changed) OnConfigurationChanged();
}

void Replica::Core::OnConfigurationChanged() {
  other_members_ = history_.Members();
  std::erase(other_members_, options_.self);
  catch_up_.SetPeers(other_members_);
  MaybeEnableVoting();
  if (leadership_) leadership_->sealed = false;
  // Ask the new voters for a promise before sending them proposals.
  if (leadership_) SendPrepare();
}

void Replica::Core::MaybeEnableVoting() {
  if (const std::optional<MayVoteRecord> record = incarnations_.TryEnableVoting(history_)) {
    outbox_.Persist(*record);
  }
}

void Replica::Core::MaybeSendGreetings() {
  if (now_ % static_cast<uint64_t>(options_.heartbeat_ticks) != 0) return;
  for (const NodeId peer : incarnations_.UnacknowledgedVoters(history_)) {
    // A greeting acknowledges the peer's incarnation, so this node's record of that incarnation
    // must be durable first.
    outbox_.SendAfterSync(peer, incarnations_.MakeGreeting(peer, /*response_wanted=*/true));
  }
}

void Replica::Core::On(NodeId from, const Greeting& greeting) {
  if (const std::optional<PeerIncarnationsRecord> record =
          incarnations_.OnGreeting(from, greeting)) {
    outbox_.Persist(*record);
  }
  MaybeEnableVoting();
  // The response acknowledges the peer's incarnation and says whether this node may vote. Both
  // facts must be durable before the response is sent.
  if (greeting.response_wanted) {
    outbox_.SendAfterSync(from, incarnations_.MakeGreeting(from, /*response_wanted=*/false));
  }
}

// Marks the log as repaired once the votes that were lost to corruption no longer matter
// (Acceptor::lost_through() is an upper bound on their ballots). This takes two steps. First, a
// leader must complete recovery at a ballot higher than those of the lost votes. After that, the
// lost votes can matter only in the slots up to the watermark that the leader had at that time.
// Second, this node must learn the values of all those slots.
void Replica::Core::MaybeMarkRepaired() {
  if (!acceptor_.lost_through()) return;
  const Slot watermark = learner_.chosen_through();
  const bool has_caught_up = repaired_at_slot_ && watermark >= *repaired_at_slot_;
  // The leader receives no heartbeats, so it checks its own recovery state.
  const bool recovered_as_leader = is_leader() &&
                                   leadership_->proposer.ballot() > acceptor_.lost_through() &&
                                   leadership_->proposer.IsRecoveryComplete(watermark);
  if (!has_caught_up && !recovered_as_leader) return;
  acceptor_.MarkRepaired();
  outbox_.Persist(RepairedRecord());
}

void Replica::Core::MaybeProposeIncarnations() {
  if (!is_serving() || leadership_->incarnations_proposed) return;
  leadership_->incarnations_proposed = true;
  if (const std::optional<Configuration> configuration =
          incarnations_.ConfigurationWithIncarnations(history_)) {
    const ConfigurationChange change{
        Slot(), Configuration(configuration->members(), options_.candidate_uuid)};
    // No client waits for this command, so the sequence number only has to be unique to this
    // process.
    leadership_->incarnations_proposal = Value::FromCommands(
        {{{options_.self, boot_id_}, change.Encode(), CommandKind::kConfiguration}});
  }
}

// Seals the latest configuration once a quorum of its voters has durably recorded that all slots of
// the earlier configurations are chosen. Until then, a crash could leave those slots unresolved,
// and only a quorum of the old configuration could recover them. Removed members must therefore
// keep running until the configuration is sealed.
void Replica::Core::MaybeSealConfiguration() {
  const ConfigurationHistory::Epoch& latest = history_.latest();
  if (leadership_->sealed || !latest.chosen_at || !is_serving()) return;
  const Slot last_old_slot(latest.effective_from.value() - 1);
  if (learner_.chosen_through() < last_old_slot) return;
  Tally members_with_durable_record;
  if (durable_chosen_ >= last_old_slot) members_with_durable_record.Add(options_.self);
  for (const auto& [node, peer] : leadership_->peers) {
    if (peer.durable_chosen >= last_old_slot) members_with_durable_record.Add(node);
  }
  leadership_->sealed = members_with_durable_record.IsQuorum(*latest.configuration);
  // If there is no quorum yet, propose a no-op. Each member persists its current watermark when it
  // logs its vote for the no-op.
  leadership_->needs_no_op_to_seal = !leadership_->sealed;
}

void Replica::Core::TransferLeadership(NodeId to) {
  if (!is_leader() || to == options_.self ||
      !history_.IsVoterAfterSlot(to, learner_.chosen_through())) {
    return;
  }
  leadership_->transfer_deadline = now_ + static_cast<uint64_t>(options_.election_ticks);
  leadership_->attempted_successors.insert(to);
  leadership_->successor = to;
  leadership_->paused_forwarders = Tally();
  BroadcastHeartbeat(leadership_->reads.round());
}

// As in Ongaro 2014, section 3.10, the old leader stops accepting new commands and brings its
// successor up to date. In addition, the followers must first stop forwarding commands.
bool Replica::Core::ShouldSendTakeOver() const {
  if (!leadership_->successor) return false;
  const auto timeout_ticks = static_cast<uint64_t>(options_.election_ticks);
  if (now_ + timeout_ticks / 2 >= leadership_->transfer_deadline) return true;
  return queue_.empty() && !leadership_->proposer.HasCommandsInFlight() &&
         std::all_of(other_members_.begin(), other_members_.end(), [&](NodeId member) {
           return leadership_->paused_forwarders.Has(member) ||
                  now_ - LastContactTick(member) > timeout_ticks;
         });
}

void Replica::Core::TransferLeadershipIfNotVoter() {
  const Configuration& latest = *history_.latest().configuration;
  if (latest.IsVoter(options_.self)) return;
  const auto timeout_ticks = static_cast<uint64_t>(options_.election_ticks);
  const uint64_t deadline = leadership_->transfer_deadline;
  // Wait one election timeout between attempts, so that writes can proceed if the transfer fails.
  if (deadline != 0 && now_ < deadline + timeout_ticks) return;
  // Prefer the most up-to-date voter. If a transfer has failed, its target may be down or unable to
  // become the leader. Try all other voters before retrying that target.
  const std::pair<const NodeId, Leadership::Peer>* best_peer = nullptr;
  for (const auto& peer : leadership_->peers) {
    if (!latest.IsVoter(peer.first) || !IsResponsive(peer.second) ||
        leadership_->attempted_successors.count(peer.first) != 0) {
      continue;
    }
    if (best_peer == nullptr || peer.second.chosen_through > best_peer->second.chosen_through) {
      best_peer = &peer;
    }
  }
  if (best_peer != nullptr) {
    TransferLeadership(best_peer->first);
  } else {
    leadership_->attempted_successors.clear();  // Start over on the next tick.
  }
}

void Replica::Core::On(NodeId from, const TakeOver& take_over) {
  // Only the current leader may send TakeOver. A delayed duplicate is ignored because the leader
  // ballot has changed by then.
  if (take_over.ballot != election_.leader_ballot() || take_over.ballot.node != from) return;
  if (MayLead()) StartPrepare();
}

void Replica::Core::MaybeRequestCatchUp() {
  if (is_fetching_snapshot_) return;
  if (history_.empty()) {
    const auto period_ticks = static_cast<uint64_t>(2 * options_.heartbeat_ticks);
    if (contacts_.empty() || now_ % period_ticks != 0) return;
    outbox_.Send(contacts_[next_contact_index_++ % contacts_.size()], LearnRequest{Slot()});
    return;
  }
  if (const auto peer = catch_up_.PeerToQuery(learner_.chosen_through(), now_)) {
    outbox_.Send(*peer, LearnRequest{learner_.chosen_through().next()});
  }
}

void Replica::Core::On(NodeId from, const SnapshotOffer& offer) {
  if (is_fetching_snapshot_ || offer.slot <= learner_.chosen_through()) return;
  is_fetching_snapshot_ = true;
  outbox_.AddSnapshotFetch({from, learner_.chosen_through().next()});
}

void Replica::Core::OnSnapshotInstalled(Slot slot, ConfigurationHistory configurations) {
  is_fetching_snapshot_ = false;
  durable_applied_ = std::max(durable_applied_, slot);
  durable_chosen_ = std::max(durable_chosen_, slot);
  votes_discarded_through_ = std::max(votes_discarded_through_, slot);
  // The snapshot already contains the undelivered values up to `slot`, so drop them. Later values
  // are still delivered once their log records are durable.
  while (!undelivered_values_.empty() && undelivered_values_.front().slot <= slot)
    undelivered_values_.pop_front();
  persist_tokens_.erase(persist_tokens_.begin(), persist_tokens_.upper_bound(slot));
  if (slot <= learner_.chosen_through() && !history_.empty()) return;
  history_ = std::move(configurations);
  learner_.JumpTo(slot);
  CollectChosenValues();
  OnConfigurationChanged();
  OnWatermarkAdvanced();
}

std::vector<MemberProgress> Replica::Core::progress() const {
  std::vector<MemberProgress> members;
  if (!is_leader()) return members;
  for (const NodeId member : other_members_) {
    const auto peer = leadership_->peers.find(member);
    const bool has_progress = peer != leadership_->peers.end();
    members.push_back({member, has_progress ? peer->second.incarnation : 0,
                       has_progress ? peer->second.chosen_through : Slot(),
                       static_cast<int>(now_ - LastContactTick(member))});
  }
  return members;
}

}  // namespace synod::paxos
