// The replica's message handlers. They also handle the messages that the replica sends to itself.
// Replies from its own acceptor are delivered once the corresponding log records are durable. The
// "watermark" is the slot through which all slots are known to be chosen (see replica_core.h).
#include <algorithm>
#include <limits>
#include <utility>
#include <variant>

#include "services/paxos/replica_core.h"

namespace synod::paxos {
namespace {

// A leader remembers the number of the last Forward message from each (node, boot ID) pair. This
// constant limits the number of pairs. A peer gets a new boot ID only when it restarts, so the
// limit is not reached in practice.
constexpr size_t kMaxForwardBootIds = 1024;

}  // namespace

Replica::Core::Leadership* Replica::Core::LeadershipFor(const Ballot& ballot) {
  return leadership_ && leadership_->proposer.ballot() == ballot ? &*leadership_ : nullptr;
}

// Election.

bool Replica::Core::MayLead() const {
  // A node that has lost its state does not know the chosen values and must wait for a snapshot.
  return may_vote() && votes_discarded_through_ <= learner_.chosen_through() &&
         history_.IsVoterAfterSlot(options_.self, learner_.chosen_through());
}

void Replica::Core::StartPreVote() {
  const PreVote pre_vote = election_.StartPreVote(learner_.chosen_through());
  SendToOthers(pre_vote);
  On(options_.self, PreVoteReply{pre_vote.ballot, true, acceptor_.promised(), Slot()});
}

void Replica::Core::On(NodeId from, const PreVote& pre_vote) {
  catch_up_.ObservePeer(from, pre_vote.chosen_through);
  if (!may_vote()) return;
  const bool granted = !election_.HasLiveLeader() && !IsLogDelayed();
  if (granted) election_.CancelEarlyPreVotes();  // Do not compete with the sender.
  outbox_.Send(from, PreVoteReply{pre_vote.ballot, granted, acceptor_.promised(),
                                  learner_.chosen_through()});
}

void Replica::Core::On(NodeId from, const PreVoteReply& reply) {
  if (from != options_.self) catch_up_.ObservePeer(from, reply.chosen_through);
  if (election_.OnPreVoteReply(from, reply, learner_.chosen_through())) StartPrepare();
}

void Replica::Core::StartPrepare() {
  const Prepare prepare{election_.StartPrepare(), learner_.chosen_through()};
  leadership_.emplace(&history_, prepare.ballot, options_);
  On(options_.self, prepare);
  SendPrepare();
}

void Replica::Core::SendPrepare() {
  const Prepare prepare{leadership_->proposer.ballot(), learner_.chosen_through()};
  leadership_->prepare_watermark = prepare.chosen_through;
  for (const NodeId voter : leadership_->proposer.VotersToPrepare(learner_.chosen_through())) {
    // Send only after the local promise is durable, so that a restart cannot reuse this ballot.
    if (voter != options_.self) outbox_.SendAfterSync(voter, prepare);
  }
}

// A Promise message may be too small to hold all of an acceptor's votes. The leader cannot serve
// requests until it has seen all votes and reproposed their values. The leader therefore asks for
// the remaining votes as soon as all slots reported so far have a chosen value.
void Replica::Core::MaybeRequestMoreVotes() {
  const Slot watermark = learner_.chosen_through();
  if (is_leader() && leadership_->prepare_watermark != watermark &&
      leadership_->proposer.next_slot() == watermark.next() &&
      !leadership_->proposer.HasQuorumForNextSlot()) {
    SendPrepare();
  }
}

void Replica::Core::On(NodeId from, const Prepare& prepare) {
  if (HasWrongSender(from, prepare) || !may_vote()) return;
  // A promise that the node sends to itself does not cross the network, so it needs no size limit.
  const size_t max_bytes =
      from == options_.self ? std::numeric_limits<size_t>::max() : options_.max_promise_bytes;
  Acceptor::PrepareResult result =
      acceptor_.OnPrepare(prepare, voting_closed_through(), learner_.buffered_values(), max_bytes);
  if (result.record) {
    outbox_.Persist(*result.record);
    if (from != options_.self) StepDown();
    election_.OnPromised(prepare.ballot);
  }
  if (auto* promise = std::get_if<Promise>(&result.reply)) {
    outbox_.SendAfterSync(from, std::move(*promise));
  } else if (from != options_.self) {
    outbox_.Send(from, std::get<BallotRejected>(result.reply));
  }
}

void Replica::Core::On(NodeId from, const Promise& promise) {
  if (from != options_.self) catch_up_.ObservePeer(from, promise.chosen_through);
  Leadership* leadership = LeadershipFor(promise.ballot);
  if (leadership == nullptr) return;
  if (leadership->proposer.OnPromise(from, promise, learner_.chosen_through())) OnElected();
}

void Replica::Core::OnElected() {
  election_.OnElected(leadership_->proposer.ballot());
  leadership_->elected_at_tick = now_;
  leadership_->watermark_change_tick = now_;
  BroadcastHeartbeat(leadership_->reads.round());
  for (const uint64_t wire_id : pending_reads_.PendingWireIds()) {
    leadership_->reads.Add({options_.self, wire_id});
  }
}

void Replica::Core::On(NodeId /*from*/, const BallotRejected& reject) {
  election_.ObserveBallot(reject.promised);
  if (LeadershipFor(reject.ballot) != nullptr) StepDown();
}

void Replica::Core::StepDown() {
  election_.StepDown(is_leader() ? TicksSinceQuorumContact() : election_.ticks_since_contact());
  if (!leadership_) return;
  leadership_.reset();
  // Drop the forwarded commands, because they are valid only at the ballot that just ended. Their
  // senders will detect the leader change. Keep this node's own queued commands: they have not been
  // proposed yet and can go to the next leader.
  queue_.KeepOnlyFrom(options_.self);
}

// Phase 2 and learning.

void Replica::Core::On(NodeId from, const Accept& accept) {
  if (HasWrongSender(from, accept)) return;
  // If the learner has buffered a chosen value for this slot, the log must keep that value.
  // Ignoring an Accept for a different value is safe. An Accept for the same value is processed,
  // because the leader may need this vote to choose the value again.
  const auto buffered = learner_.buffered_values().find(accept.slot);
  if (buffered != learner_.buffered_values().end() && !(buffered->second == accept.value)) return;
  std::optional<Acceptor::AcceptResult> result =
      acceptor_.OnAccept(accept, voting_closed_through());
  if (result && result->record) {
    const Slot watermark_hint = result->record->chosen_through;
    PersistSlotRecord(accept.slot, watermark_hint, std::move(*result->record));
  }
  if (result && std::holds_alternative<BallotRejected>(result->reply)) {
    if (from != options_.self) outbox_.Send(from, std::get<BallotRejected>(result->reply));
    return;
  }
  // If this node is not allowed to vote, it logs the value but must not acknowledge it.
  if (result && may_vote()) outbox_.SendAfterSync(from, std::get<Accepted>(result->reply));
  if (from != options_.self && accept.ballot >= acceptor_.promised()) {
    FollowLeader(accept.ballot, accept.chosen_through);
  }
}

void Replica::Core::On(NodeId from, const Accepted& accepted) {
  Leadership* leadership = LeadershipFor(accepted.ballot);
  if (leadership == nullptr || !is_leader()) return;
  RecordContact(from);
  if (auto chosen = leadership->proposer.OnAccepted(from, accepted.slot)) {
    learner_.Choose(chosen->slot, std::move(chosen->value));
    OnWatermarkAdvanced();
  }
}

void Replica::Core::On(NodeId from, const Heartbeat& heartbeat) {
  if (HasWrongSender(from, heartbeat)) return;
  if (heartbeat.ballot < acceptor_.promised()) {
    outbox_.Send(from, BallotRejected{heartbeat.ballot, acceptor_.promised()});
    return;
  }
  FollowLeader(heartbeat.ballot, heartbeat.chosen_through);
  truncated_through_ =
      std::max(truncated_through_, std::min(heartbeat.truncated_through, durable_applied_));
  if (heartbeat.recovery_complete && heartbeat.ballot > acceptor_.lost_through() &&
      !repaired_at_slot_) {
    repaired_at_slot_ = heartbeat.chosen_through;
  }
  MaybeMarkRepaired();
  sealed_slot_ = std::max(sealed_slot_, heartbeat.sealed_slot);
  transferring_ballot_ = heartbeat.transferring ? heartbeat.ballot : Ballot();
  if (heartbeat.read_round == 0) return;
  // If this node is not allowed to vote, it replies with round 0, which does not confirm any read.
  // Such a node may have made a promise to a newer leader and then lost its log.
  const uint64_t confirmed_round = may_vote() ? heartbeat.read_round : 0;
  const uint64_t sync_ticks = std::max(outbox_.last_sync_ticks(), outbox_.PendingSyncTicks(now_));
  outbox_.Send(from,
               HeartbeatReply{heartbeat.ballot, confirmed_round, learner_.chosen_through(),
                              durable_applied_, incarnations_.local_incarnation(), durable_chosen_,
                              acceptor_.lost_through(), heartbeat.transferring, sync_ticks});
}

void Replica::Core::FollowLeader(const Ballot& ballot, Slot watermark) {
  const bool is_new_leader = election_.leader_ballot() != ballot;
  if (is_new_leader) StepDown();
  election_.OnLeaderMessage(ballot);
  catch_up_.ObservePeer(ballot.node, watermark);
  learner_.OnWatermark(watermark, ballot, acceptor_);
  OnWatermarkAdvanced();
  if (is_new_leader) ResendReadRequests();
}

void Replica::Core::OnWatermarkAdvanced() {
  CollectChosenValues();
  acceptor_.DiscardThrough(learner_.chosen_through());
  MaybeProposeIncarnations();  // An incarnation is the random ID of a log (incarnations.h).
  MaybeMarkRepaired();
  MaybeRequestMoreVotes();
  MaybeRequestCatchUp();
}

Replica::Core::Leadership::Peer& Replica::Core::RecordContact(NodeId peer) {
  Leadership::Peer& state = leadership_->peers[peer];
  state.last_contact_tick = now_;
  return state;
}

uint64_t Replica::Core::LastContactTick(NodeId member) const {
  if (member == options_.self) return now_;
  const auto peer = leadership_->peers.find(member);
  return peer == leadership_->peers.end() ? leadership_->elected_at_tick
                                          : peer->second.last_contact_tick;
}

void Replica::Core::On(NodeId from, const HeartbeatReply& reply) {
  catch_up_.ObservePeer(from, reply.chosen_through);
  Leadership* leadership = LeadershipFor(reply.ballot);
  if (leadership == nullptr || !is_leader()) return;
  Leadership::Peer& peer = RecordContact(from);
  peer.incarnation = reply.incarnation;
  peer.durable_chosen = std::max(peer.durable_chosen, reply.durable_chosen);
  peer.chosen_through = reply.chosen_through;
  peer.sync_ticks = reply.sync_ticks;
  peer.durable_applied = std::max(peer.durable_applied.value_or(Slot()), reply.durable_applied);
  UpdateTruncationPoint();
  ConfirmRead(from, reply.read_round);
  peer.is_log_intact = !reply.lost_through;
  if (reply.forwarding_paused) leadership->paused_forwarders.Add(from);
  if (reply.lost_through >= reply.ballot) MaybeRaiseBallot();
}

// Called when a member has lost votes at the current ballot. The member's log counts as damaged
// until a leader with a higher ballot completes recovery, so this leader runs phase 1 again at a
// higher ballot. Otherwise, more and more logs would become damaged under a long-lived leader.
// Eventually, no member could report all of its votes in a promise (see promises.h). The leader
// raises the ballot only when it can reach a quorum of members with intact logs. Without such a
// quorum, it could not serve requests at the new ballot.
void Replica::Core::MaybeRaiseBallot() {
  const Slot watermark = learner_.chosen_through();
  if (!leadership_->proposer.IsRecoveryComplete(watermark) || !MayLead()) return;
  MaybeMarkRepaired();
  Tally intact_members;
  if (!acceptor_.lost_through()) intact_members.Add(options_.self);
  for (const auto& [node, peer] : leadership_->peers) {
    if (IsResponsive(peer) && peer.is_log_intact) intact_members.Add(node);
  }
  if (!history_.IsQuorumInAllConfigurations(intact_members, watermark)) return;
  StepDown();
  StartPrepare();
}

void Replica::Core::On(NodeId from, const LearnRequest& request) {
  if (request.first_slot > learner_.chosen_through()) return;
  outbox_.AddLearnReply({from, request.first_slot, learner_.chosen_through()});
}

void Replica::Core::On(NodeId from, const Learned& learned) {
  catch_up_.ObservePeer(from, learned.chosen_through);
  const Slot old_watermark = learner_.chosen_through();
  for (const ChosenValue& chosen : learned.values) {
    if (chosen.slot <= learner_.chosen_through()) continue;
    // Learn values only in order. Values after a gap would have to be buffered, and they will be
    // requested again anyway.
    if (chosen.slot != learner_.chosen_through().next()) break;
    const AcceptedValue* accepted = acceptor_.Find(chosen.slot);
    if (accepted == nullptr || !(accepted->value == chosen.value) ||
        acceptor_.IsVoteUnreliable(chosen.slot)) {
      PersistSlotRecord(chosen.slot, chosen.slot, LearnedRecord{chosen.slot, chosen.value});
    }
    learner_.Choose(chosen.slot, chosen.value);
  }
  // If the response did not advance the watermark, wait for the retry timeout before sending
  // another request.
  if (learner_.chosen_through() > old_watermark) catch_up_.OnResponse();
  OnWatermarkAdvanced();
}

// Reads and forwarded commands.

void Replica::Core::On(NodeId from, const ReadRequest& request) {
  if (!is_leader()) return;
  const Slot watermark = learner_.chosen_through();
  // The follower sent this request after its read began, so the request confirms this node's
  // leadership just as a heartbeat reply would. The confirmation is valid only for that read,
  // because reads on other nodes may have begun later.
  if (request.confirms_leader && LeadershipFor(request.ballot) != nullptr &&
      leadership_->proposer.IsRecoveryComplete(watermark)) {
    Tally acks;
    acks.Add(options_.self);
    acks.Add(from);
    if (acks.IsQuorum(*history_.EpochOfNextSlot(watermark)->configuration)) {
      if (leadership_->announced_watermark < watermark) BroadcastHeartbeat(0);
      outbox_.Send(from, ReadReply{request.read_id, watermark});
      return;
    }
  }
  leadership_->reads.Add({from, request.read_id});
}

void Replica::Core::On(NodeId from, const ReadReply& reply) {
  if (const auto read_id = pending_reads_.Complete(reply.read_id)) {
    outbox_.AddRead({*read_id, reply.slot});
  }
  // The leader announced its watermark before it sent this reply. That announcement may have been
  // lost, so catch up.
  if (from != options_.self && reply.slot > learner_.chosen_through()) {
    catch_up_.ObservePeer(from, reply.slot);
    MaybeRequestCatchUp();
  }
}

void Replica::Core::StartReadRound() {
  const Slot watermark = learner_.chosen_through();
  leadership_->reads.Start(watermark, history_.EpochOfNextSlot(watermark)->configuration);
  const uint64_t round = leadership_->reads.round();
  const bool is_watermark_new =
      std::exchange(leadership_->announced_watermark, watermark) < watermark;
  Heartbeat heartbeat = MakeHeartbeat(round);
  for (const NodeId member : other_members_) {
    // A non-voting member cannot confirm the round, but its reads wait for the watermark.
    const bool is_non_voting = !history_.IsVoterAfterSlot(member, watermark) &&
                               history_.latest().configuration->Contains(member);
    heartbeat.read_round = is_non_voting ? 0 : round;
    if (!is_non_voting || is_watermark_new) outbox_.Send(member, heartbeat);
  }
  ConfirmRead(options_.self, round);
}

void Replica::Core::ConfirmRead(NodeId voter, uint64_t round) {
  const auto confirmed = leadership_->reads.OnAck(voter, round);
  if (!confirmed) return;
  for (const ReadRounds::Reader& reader : confirmed->readers) {
    const ReadReply reply{reader.read_id, confirmed->slot};
    if (reader.node == options_.self) {
      On(options_.self, reply);
    } else {
      outbox_.Send(reader.node, reply);
    }
  }
}

void Replica::Core::On(NodeId from, Forward& forward) {
  Leadership* leadership = LeadershipFor(forward.ballot);
  if (leadership == nullptr || !is_leader()) return;
  if (leadership->last_forward_numbers.size() >= kMaxForwardBootIds) {
    // Stepping down clears the table. This is safe because in-flight Forward messages carry the old
    // ballot and will be ignored.
    StepDown();
    return;
  }
  uint64_t& last_number = leadership->last_forward_numbers[{from, forward.boot_id}];
  if (forward.number <= last_number) return;
  last_number = forward.number;
  CommandsRejected rejection;
  for (Command& command : forward.commands) {
    const uint64_t sequence = command.id.sequence;
    if (reject_commands_ || !queue_.Push(std::move(command))) {
      rejection.sequences.push_back(sequence);
    }
  }
  if (!rejection.sequences.empty()) outbox_.Send(from, std::move(rejection));
}

void Replica::Core::On(NodeId /*from*/, const CommandsRejected& rejection) {
  outbox_.AddRejectedSequences(rejection.sequences);
}

}  // namespace synod::paxos
