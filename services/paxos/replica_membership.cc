// Members and their state: incarnations, configurations, transfer, snapshots, repair.
#include <algorithm>
#include <utility>

#include "services/paxos/replica_core.h"

namespace synod::paxos {

// The history keeps pace with the watermark, ahead of what the driver applies.
void Replica::Core::TakeChosen() {
  bool changed = false;
  for (ChosenValue& chosen : learner_.TakeChosen()) {
    const size_t epoch_count = history_.size();
    changed |= history_.Choose(chosen.slot, chosen.value, options_.window);
    changed |= history_.size() != epoch_count;
    chosen_.push_back(std::move(chosen));
  }
  // The history no longer knows the configurations of the slots that it has left behind.
  if (leadership_) leadership_->proposer.DiscardThrough(learner_.chosen_through());
  if (changed) OnConfiguration();
}

void Replica::Core::OnConfiguration() {
  others_ = history_.Members();
  std::erase(others_, options_.self);
  catch_up_.SetPeers(others_);
  MaybeEnableVoting();
  if (leadership_) leadership_->sealed = false;
  // Voters who have just come in must promise before they are asked to vote.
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
    // "I know you" only when that is durable.
    outbox_.SendAfterSync(peer, incarnations_.MakeGreeting(peer, /*response_wanted=*/true));
  }
}

void Replica::Core::On(NodeId from, const Greeting& greeting) {
  if (const std::optional<PeerIncarnationsRecord> record =
          incarnations_.OnGreeting(from, greeting)) {
    outbox_.Persist(*record);
  }
  MaybeEnableVoting();
  // "I know you" and "I may vote" only when that is durable.
  if (greeting.response_wanted) {
    outbox_.SendAfterSync(from, incarnations_.MakeGreeting(from, /*response_wanted=*/false));
  }
}

// Lost votes at ballots below a settled leader's matter only in slots that it knew to be chosen.
// Once this node knows those too, its lost votes matter no more.
void Replica::Core::MaybeMarkRepaired() {
  if (!acceptor_.lost_through()) return;
  const Slot watermark = learner_.chosen_through();
  const bool caught_up = repair_through_ && watermark >= *repair_through_;
  // A leader needs nobody to tell it.
  const bool recovered_as_leader = is_leader() &&
                                   leadership_->proposer.ballot() > acceptor_.lost_through() &&
                                   leadership_->proposer.RecoveryComplete(watermark);
  if (!caught_up && !recovered_as_leader) return;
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
    // Nobody waits for it, so that any number of this life will do.
    leadership_->incarnations_proposal = Value::OfCommands(
        {{{options_.self, boot_id_}, change.Encode(), CommandKind::kConfiguration}});
  }
}

// Former members may go when a quorum of the new configuration would still know after a crash that
// everything before its first slot is chosen. Else those slots would be open again, and only the
// former members could close them.
void Replica::Core::MaybeSealConfiguration() {
  const ConfigurationHistory::Epoch& latest = history_.latest();
  if (leadership_->sealed || !latest.chosen_at || !is_serving()) return;
  const Slot last_before(latest.effective_from.value() - 1);
  if (learner_.chosen_through() < last_before) return;
  Tally durable;
  if (durable_chosen_ >= last_before) durable.Add(options_.self);
  for (const auto& [node, peer] : leadership_->peers) {
    if (peer.durable_chosen >= last_before) durable.Add(node);
  }
  leadership_->sealed = durable.IsQuorum(*latest.configuration);
  // The records of one more slot carry how far each log knows the slots to be chosen.
  leadership_->needs_seal = !leadership_->sealed;
}

void Replica::Core::TransferLeadership(NodeId to) {
  if (!is_leader() || to == options_.self ||
      !history_.IsVoterAbove(to, learner_.chosen_through())) {
    return;
  }
  leadership_->transfer_deadline = now_ + static_cast<uint64_t>(options_.election_ticks);
  leadership_->transfer_attempted.insert(to);
  leadership_->successor = to;
  leadership_->forwarding_paused = Tally();
  BroadcastHeartbeat(leadership_->reads.round());
}

// Ongaro 2014, section 3.10, "leadership transfer": the old leader proposes nothing new and brings
// its successor up to date. Here others hand it commands, too, and have to stop first.
bool Replica::Core::ShouldSendTakeOver() const {
  if (!leadership_->successor) return false;
  const auto timeout_ticks = static_cast<uint64_t>(options_.election_ticks);
  if (now_ + timeout_ticks / 2 >= leadership_->transfer_deadline) return true;
  return queue_.empty() && !leadership_->proposer.HasCommandsInFlight() &&
         std::all_of(others_.begin(), others_.end(), [&](NodeId member) {
           return leadership_->forwarding_paused.Has(member) ||
                  now_ - LastContact(member) > timeout_ticks;
         });
}

void Replica::Core::TransferIfNotVoter() {
  const Configuration& latest = *history_.latest().configuration;
  if (latest.IsVoter(options_.self)) return;
  const auto timeout_ticks = static_cast<uint64_t>(options_.election_ticks);
  const uint64_t deadline = leadership_->transfer_deadline;
  // Between two attempts as long as one lasts, so that writes go on when nobody takes over.
  if (deadline != 0 && now_ < deadline + timeout_ticks) return;
  // To the voter that is furthest; it will not have much to catch up. Each in turn: some may be
  // dead, others may not lead.
  const std::pair<const NodeId, Leadership::Peer>* furthest = nullptr;
  for (const auto& peer : leadership_->peers) {
    if (!latest.IsVoter(peer.first) || now_ - peer.second.last_contact > timeout_ticks ||
        leadership_->transfer_attempted.count(peer.first) != 0) {
      continue;
    }
    if (furthest == nullptr || peer.second.chosen_through > furthest->second.chosen_through) {
      furthest = &peer;
    }
  }
  if (furthest != nullptr) {
    TransferLeadership(furthest->first);
  } else {
    leadership_->transfer_attempted.clear();  // from the beginning, at the next tick
  }
}

void Replica::Core::On(NodeId from, const TakeOver& take_over) {
  // Only the present leader can ask, and only once a ballot: a late duplicate finds another leader.
  if (take_over.ballot != election_.leader_ballot() || take_over.ballot.node != from) return;
  if (MayLead()) StartPrepare();
}

void Replica::Core::MaybeRequestCatchUp() {
  if (fetching_) return;
  if (history_.empty()) {
    const auto period = static_cast<uint64_t>(2 * options_.heartbeat_ticks);
    if (contacts_.empty() || now_ % period != 0) return;
    outbox_.Send(contacts_[next_contact_++ % contacts_.size()], LearnRequest{Slot()});
    return;
  }
  if (const auto peer = catch_up_.PeerToQuery(learner_.chosen_through(), now_)) {
    outbox_.Send(*peer, LearnRequest{learner_.chosen_through().next()});
  }
}

void Replica::Core::On(NodeId from, const SnapshotOffer& offer) {
  if (fetching_ || offer.slot <= learner_.chosen_through()) return;
  fetching_ = true;
  outbox_.AddSnapshotFetch({from, learner_.chosen_through().next()});
}

void Replica::Core::Installed(Slot slot, ConfigurationHistory configurations) {
  fetching_ = false;
  durable_applied_ = std::max(durable_applied_, slot);
  durable_chosen_ = std::max(durable_chosen_, slot);
  vote_floor_ = std::max(vote_floor_, slot);
  // What was not handed out yet is in the snapshot. More may be known by now, and wait for the log.
  while (!chosen_.empty() && chosen_.front().slot <= slot) chosen_.pop_front();
  logged_by_.erase(logged_by_.begin(), logged_by_.upper_bound(slot));
  if (slot <= learner_.chosen_through() && !history_.empty()) return;
  history_ = std::move(configurations);
  learner_.JumpTo(slot);
  TakeChosen();
  OnConfiguration();
  OnWatermarkAdvanced();
}

std::vector<MemberProgress> Replica::Core::progress() const {
  std::vector<MemberProgress> members;
  if (!is_leader()) return members;
  for (const NodeId member : others_) {
    const auto peer = leadership_->peers.find(member);
    const bool has_progress = peer != leadership_->peers.end();
    members.push_back({member, has_progress ? peer->second.incarnation : 0,
                       has_progress ? peer->second.chosen_through : Slot(),
                       static_cast<int>(now_ - LastContact(member))});
  }
  return members;
}

}  // namespace synod::paxos
