#include "services/paxos/replica_core.h"

#include <algorithm>
#include <utility>
#include <variant>

#include "absl/container/inlined_vector.h"

namespace synod::paxos {
namespace {

// How far the acceptor may vote beyond its watermark, in multiples of ReplicaOptions::window. The
// watermark is the slot up to which this node knows all chosen values. A node that lags the leader
// by up to three windows can therefore still vote on all of the leader's proposals.
constexpr uint64_t kMaxVoteWindowsAhead = 4;
// Maximum number of slots retransmitted per tick. This limits the work caused by an unresponsive
// follower.
constexpr size_t kMaxResendSlotsPerTick = 16;

}  // namespace

std::unique_ptr<Replica> Replica::New(ReplicaOptions options, RecoveredState recovered) {
  return std::make_unique<Core>(std::move(options), std::move(recovered));
}

Replica::Core::Core(ReplicaOptions options, RecoveredState recovered)
    : options_(std::move(options)),
      history_(std::move(recovered.configurations)),
      contacts_(std::move(recovered.contacts)),
      incarnations_(options_.self, recovered.incarnation, recovered.may_vote,
                    std::move(recovered.incarnations)),
      acceptor_(recovered.promised, std::move(recovered.accepted),
                kMaxVoteWindowsAhead * options_.window),
      votes_discarded_through_(recovered.votes_discarded_through),
      learner_(recovered.applied),
      catch_up_(2 * options_.heartbeat_ticks),
      election_(&history_, options_.self, options_.election_ticks, acceptor_.promised(),
                Random(options_.seed)),
      outbox_(options_.self),
      queue_(options_.max_pending_bytes),
      pending_reads_(Random(options_.seed + 1).Next(), options_.max_pending_reads),
      boot_id_(Random(options_.seed + 2).Next()),
      durable_applied_(recovered.applied) {
  acceptor_.SetLostVotes(std::move(recovered.lost_votes), recovered.lost_through);
  for (ChosenValue& chosen : recovered.chosen) {
    learner_.Choose(chosen.slot, std::move(chosen.value));
  }
  if (history_.empty()) return;
  CollectChosenValues();
  OnConfigurationChanged();
  acceptor_.DiscardThrough(voting_closed_through());
  durable_chosen_ = learner_.chosen_through();
}

void Replica::Core::Step(Message message) {
  if (message.to != options_.self || message.from == options_.self) return;
  // A node without a configuration ignores all messages except snapshot offers. It still remembers
  // the sender as a possible snapshot source, because its initial contacts may all have left the
  // cluster.
  if (history_.empty() && !std::holds_alternative<SnapshotOffer>(message.body)) {
    const bool is_known_contact = std::count(contacts_.begin(), contacts_.end(), message.from) != 0;
    if (!is_known_contact) contacts_.push_back(message.from);
    return;
  }
  std::visit([&](auto& body) { On(message.from, body); }, message.body);
}

void Replica::Core::Tick() {
  ++now_;
  if (history_.empty()) {
    MaybeRequestCatchUp();
    return;
  }
  if (is_leader()) {
    TickLeader();
  } else {
    TickFollower();
  }
  MaybeSendGreetings();
  if (now_ % static_cast<uint64_t>(2 * options_.heartbeat_ticks) == 0) ResendReadRequests();
  MaybeRequestCatchUp();
}

Admission Replica::Core::Propose(Command command) {
  if (!AcceptsCommands()) return Admission::kNoLeader;
  return !reject_commands_ && queue_.Push(std::move(command)) ? Admission::kAdmitted
                                                              : Admission::kOverloaded;
}

bool Replica::Core::AcceptsCommands() const {
  if (is_leader()) return now_ >= leadership_->transfer_deadline;
  return election_.leader_ballot() && election_.leader_ballot() != transferring_ballot_;
}

Admission Replica::Core::Read(uint64_t read_id) {
  const Ballot leader = election_.leader_ballot();
  if (!is_leader() && !leader) return Admission::kNoLeader;
  const std::optional<uint64_t> wire_id = pending_reads_.Register(read_id);
  if (!wire_id) return Admission::kOverloaded;
  if (!is_leader()) {
    SendReadRequest(*wire_id);
    return Admission::kAdmitted;
  }
  if (leadership_->reads.Add({options_.self, *wire_id})) return Admission::kAdmitted;
  pending_reads_.Complete(*wire_id);
  return Admission::kOverloaded;
}

void Replica::Core::OnPersisted(PersistToken token) {
  outbox_.OnPersisted(token, now_);
  while (!watermark_hints_.empty() && outbox_.IsDurable(watermark_hints_.front().first)) {
    durable_chosen_ = std::max(durable_chosen_, watermark_hints_.front().second);
    watermark_hints_.pop_front();
  }
  while (std::optional<MessageBody> body = outbox_.TakeSelfMessage()) {
    std::visit([&](auto& self_message) { On(options_.self, self_message); }, *body);
  }
  if (is_leader()) TransferLeadershipIfLogIsSlow();
}

void Replica::Core::OnApplied(Slot durable_slot) {
  durable_applied_ = std::max(durable_applied_, durable_slot);
  durable_chosen_ = std::max(durable_chosen_, durable_slot);
  UpdateTruncationPoint();
}

bool Replica::Core::HasReady() const {
  if (!outbox_.empty() || HasValuesToApply()) return true;
  if (!is_leader()) return AcceptsCommands() && !queue_.empty();
  return MayProposeBatch() || MustAnnounceWatermark() || ShouldStartReadRound() ||
         ShouldSendTakeOver();
}

Ready Replica::Core::TakeReady() {
  if (is_leader()) {
    ProposeAll();
    if (ShouldStartReadRound()) {
      StartReadRound();
    } else if (MustAnnounceWatermark()) {
      BroadcastHeartbeat(0);
    }
    if (ShouldSendTakeOver()) {
      outbox_.Send(std::exchange(leadership_->successor, NodeId()),
                   TakeOver{leadership_->proposer.ballot()});
    }
  } else if (AcceptsCommands()) {
    ForwardAll();
  }
  Ready ready = outbox_.Take(now_);
  ready.chosen = TakeValuesToApply();
  return ready;
}

bool Replica::Core::HasValuesToApply() const {
  if (undelivered_values_.empty()) return false;
  const auto token_entry = persist_tokens_.find(undelivered_values_.front().slot);
  return token_entry == persist_tokens_.end() || outbox_.IsDurable(token_entry->second);
}

std::vector<ChosenValue> Replica::Core::TakeValuesToApply() {
  std::vector<ChosenValue> values;
  while (!undelivered_values_.empty()) {
    // A slot that has no persist token was already in the log at startup.
    const auto token_entry = persist_tokens_.find(undelivered_values_.front().slot);
    if (token_entry != persist_tokens_.end()) {
      if (!outbox_.IsDurable(token_entry->second)) break;
      persist_tokens_.erase(token_entry);
    }
    values.push_back(std::move(undelivered_values_.front()));
    undelivered_values_.pop_front();
  }
  return values;
}

ReplicaStatus Replica::Core::status() const {
  ReplicaStatus status;
  status.role = election_.role();
  status.promised = acceptor_.promised();
  status.leader_ballot = election_.leader_ballot();
  status.leader = status.leader_ballot.node;
  status.leader_serving = is_serving();
  status.accepts_commands = AcceptsCommands();
  status.chosen_through = learner_.chosen_through();
  status.ticks_since_quorum_contact =
      is_leader() ? TicksSinceQuorumContact() : election_.ticks_since_contact();
  status.slow_log_transfers = slow_log_transfers_;
  status.may_vote = incarnations_.may_vote();
  status.wiped = incarnations_.wiped();
  if (history_.empty()) return status;
  status.configuration_slot = history_.latest().chosen_at;
  status.configuration = history_.latest().configuration;
  status.sealed_slot =
      is_leader() && leadership_->sealed ? history_.latest().chosen_at : sealed_slot_;
  // A configuration is sealed once the cluster no longer needs the members that it removed. This
  // node counts as removed only if its latest known configuration is the sealed one. If the sealed
  // configuration is newer, it might include this node.
  status.removed = status.sealed_slot && status.sealed_slot == status.configuration_slot &&
                   !status.configuration->Contains(options_.self);
  return status;
}

bool Replica::Core::is_serving() const {  // See proposer.h for barrier().
  return is_leader() && learner_.chosen_through() >= leadership_->proposer.barrier();
}

// Reads must wait until the leader has completed recovery, because recovery may reveal a new
// configuration. The members of that configuration may already have committed writes that the
// leader has not seen.
bool Replica::Core::ShouldStartReadRound() const {
  return leadership_->reads.ShouldStart() &&
         leadership_->proposer.IsRecoveryComplete(learner_.chosen_through());
}

void Replica::Core::TickLeader() {
  const bool lost_quorum = TicksSinceQuorumContact() > options_.election_ticks;
  const bool log_stalled =
      outbox_.PendingSyncTicks(now_) > TimeoutForSyncs(options_.log_stall_ticks);
  if (lost_quorum || log_stalled || IsStuck()) {
    StepDown();
    return;
  }
  TransferLeadershipIfNotVoter();
  // Extend the deadline of a leadership transfer while commands are still being replicated or
  // synced.
  const bool has_pending_commands =
      leadership_->proposer.HasCommandsInFlight() || (!queue_.empty() && outbox_.IsSyncing());
  if (leadership_->successor && has_pending_commands) ++leadership_->transfer_deadline;
  if (now_ % static_cast<uint64_t>(options_.heartbeat_ticks) == 0) {
    MaybeSealConfiguration();
    BroadcastHeartbeat(leadership_->reads.round());
  }
  const auto resend_ticks = static_cast<uint64_t>(std::max(2, options_.election_ticks / 2));
  if (now_ % resend_ticks == 0) SendPrepare();
  for (Proposer::Resend& resend : leadership_->proposer.TakeOverdueAccepts(
           now_, resend_ticks, kMaxResendSlotsPerTick, learner_.chosen_through())) {
    // The leader's own vote is only waiting for the log sync, so a retransmission would not help.
    if (resend.to != options_.self) outbox_.Send(resend.to, std::move(resend.accept));
  }
}

// Returns true if the watermark has not advanced for an election timeout and another leader might
// make progress. There are two cases:
//   1. A promise reported some slots as chosen, but this node could not learn them. The node that
//      knew their values may be down. The next phase 1 recovers the values from the other nodes'
//      votes.
//   2. The next slot lacks a quorum of complete promises (see promises.h).
bool Replica::Core::IsStuck() {
  const Slot watermark = learner_.chosen_through();
  if (watermark != leadership_->watermark) {
    leadership_->watermark = watermark;
    leadership_->watermark_change_tick = now_;
  }
  // A peer sends chosen values only after its pending records are durable.
  if (now_ - leadership_->watermark_change_tick <= TimeoutForSyncs(options_.election_ticks)) {
    return false;
  }
  const Proposer& proposer = leadership_->proposer;
  return watermark < proposer.max_chosen_through() ||
         (proposer.next_slot() == watermark.next() && !proposer.HasQuorumForNextSlot());
}

int Replica::Core::TicksSinceQuorumContact() const {
  uint64_t max_ticks = 0;
  for (auto epoch = history_.EpochOfNextSlot(learner_.chosen_through()); epoch != history_.end();
       ++epoch) {
    absl::InlinedVector<uint64_t, 8> contact_ticks;
    for (const NodeId voter : epoch->configuration->voters())
      contact_ticks.push_back(LastContactTick(voter));
    std::sort(contact_ticks.rbegin(), contact_ticks.rend());
    max_ticks = std::max(max_ticks, now_ - contact_ticks[epoch->configuration->quorum_size() - 1]);
  }
  return static_cast<int>(max_ticks);
}

void Replica::Core::UpdateTruncationPoint() {
  if (!is_leader()) return;
  Slot min_applied = durable_applied_;
  for (const NodeId member : history_.MembersAfterSlot(learner_.chosen_through())) {
    if (member == options_.self) continue;
    const auto peer = leadership_->peers.find(member);
    if (peer == leadership_->peers.end() || !peer->second.durable_applied) return;
    min_applied = std::min(min_applied, *peer->second.durable_applied);
  }
  truncated_through_ = std::max(truncated_through_, min_applied);
}

bool Replica::Core::MayProposeBatch() const {
  const Proposer& proposer = leadership_->proposer;
  if (!proposer.CanPropose(learner_.chosen_through())) return false;
  if (proposer.MustRepropose() || leadership_->incarnations_proposal || MustProposeNoOp())
    return true;
  // During a leadership transfer, stop proposing once TakeOver has been sent to the successor.
  // Otherwise, the successor might start its election before it has received the latest proposal.
  if (queue_.empty() || (!AcceptsCommands() && !leadership_->successor)) return false;
  if (queue_.next_kind() == CommandKind::kConfiguration && !MayChangeConfiguration()) return false;
  // Propose immediately if the log is idle. While the log is syncing, propose only full batches.
  return !outbox_.IsSyncing() || queue_.bytes() >= options_.max_batch_bytes;
}

// Returns true if the leader should propose a no-op to complete a configuration change. The next
// change must wait until the latest configuration is in effect and sealed (see replica_core.h).
// Neither can happen until more slots are chosen. No-ops are unnecessary if a regular command is
// next in the queue. See Paxos Made Simple, section 3, on filling slots with no-ops.
bool Replica::Core::MustProposeNoOp() const {
  if (!queue_.empty() && queue_.next_kind() != CommandKind::kConfiguration) return false;
  return leadership_->needs_no_op_to_seal ||
         leadership_->proposer.next_slot() < history_.latest().effective_from;
}

// The first configuration change must record the initial members' incarnations (see
// incarnations.h), because no later change can do so. Without that record, a node that missed the
// initial Greeting messages would never be allowed to vote.
bool Replica::Core::MayChangeConfiguration() const {
  return history_.latest().chosen_at ? leadership_->sealed
                                     : !incarnations_.ConfigurationWithIncarnations(history_);
}

bool Replica::Core::MustAnnounceWatermark() const {
  // If commands are queued, the next Accept will carry the watermark.
  return leadership_->announced_watermark < learner_.chosen_through() && queue_.empty();
}

void Replica::Core::ProposeAll() {
  Proposer& proposer = leadership_->proposer;
  while (MayProposeBatch()) {
    const Slot watermark = learner_.chosen_through();
    if (proposer.MustRepropose()) {
      Broadcast(proposer.Repropose(watermark, now_));
    } else if (leadership_->incarnations_proposal) {
      Broadcast(proposer.Propose(*std::exchange(leadership_->incarnations_proposal, {}), watermark,
                                 now_));
    } else {
      Value value =
          MustProposeNoOp() ? Value() : Value::FromCommands(queue_.Take(options_.max_batch_bytes));
      leadership_->needs_no_op_to_seal = false;
      Broadcast(proposer.Propose(std::move(value), watermark, now_));
    }
    leadership_->announced_watermark = watermark;
  }
}

void Replica::Core::ForwardAll() {
  const Ballot leader = election_.leader_ballot();
  while (!queue_.empty()) {
    outbox_.Send(leader.node, Forward{leader, boot_id_, ++forward_number_,
                                      queue_.Take(options_.max_batch_bytes)});
  }
}

void Replica::Core::Broadcast(const Accept& accept) {
  SendToOthers(accept);
  On(options_.self, accept);
}

Heartbeat Replica::Core::MakeHeartbeat(uint64_t read_round) const {
  return Heartbeat{leadership_->proposer.ballot(),
                   learner_.chosen_through(),
                   read_round,
                   truncated_through_,
                   leadership_->proposer.IsRecoveryComplete(learner_.chosen_through()),
                   leadership_->sealed ? history_.latest().chosen_at : Slot(),
                   !AcceptsCommands()};
}

void Replica::Core::BroadcastHeartbeat(uint64_t read_round) {
  leadership_->announced_watermark = learner_.chosen_through();
  SendToOthers(MakeHeartbeat(read_round));
}

void Replica::Core::SendReadRequest(uint64_t wire_id) {
  const Ballot leader = election_.leader_ballot();
  const bool confirms_leader = may_vote() && acceptor_.promised() <= leader;
  outbox_.Send(leader.node, ReadRequest{leader, wire_id, confirms_leader});
}

void Replica::Core::ResendReadRequests() {
  const Ballot leader = election_.leader_ballot();
  if (is_leader() || !leader) return;
  for (const uint64_t wire_id : pending_reads_.PendingWireIds()) SendReadRequest(wire_id);
}

}  // namespace synod::paxos
