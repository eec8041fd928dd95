#include "services/paxos/leader.h"

#include <algorithm>

#include "absl/container/inlined_vector.h"
#include "common/base/check.h"
#include "services/paxos/leader_placement.h"

namespace synod::paxos {
namespace {

// Maximum number of slots retransmitted per tick. This limits the work caused by an unresponsive
// follower.
constexpr size_t kMaxResendSlotsPerTick = 16;
// A leader remembers the number of the last Forward message from each (node, boot ID) pair. This
// constant limits the number of pairs. A peer gets a new boot ID only when it restarts, so the
// limit is not reached in practice.
constexpr size_t kMaxForwardBootIds = 1024;

// If the disks are slow, the leader's timeouts grow to this many sync durations. A record may wait
// for the sync in progress and then for its own sync. The rest is a margin for variance.
constexpr uint64_t kSyncsPerTimeout = 4;
// The timeouts grow to at most this multiple of their normal value, so that the leader still steps
// down if all disks hang.
constexpr uint64_t kMaxTimeoutFactor = 8;

// The leader transfers leadership only after this many consecutive slow syncs, which must span this
// many times ReplicaOptions::election_ticks. A brief slowdown therefore causes no transfer, and two
// transfers are at least that far apart.
constexpr int kMinSlowSyncs = 5;
constexpr uint64_t kMinSlowElectionTimeouts = 8;

}  // namespace

void ProgressTracker::Tick() {
  ++now_;
  recent_watermarks_.push_back(log_.watermark());
  if (std::ssize(recent_watermarks_) > options_.election_ticks) recent_watermarks_.pop_front();
}

void ProgressTracker::OnHeartbeatReply(NodeId from, const HeartbeatReply& reply) {
  SYNOD_CHECK(from != options_.self);
  Peer& peer = peers_[from];
  peer.last_contact_tick = now_;
  peer.incarnation = reply.incarnation;
  peer.chosen_through = reply.chosen_through;
  peer.durable_applied = std::max(peer.durable_applied, reply.durable_applied);
  peer.durable_chosen = std::max(peer.durable_chosen, reply.durable_chosen);
  peer.is_log_intact = !reply.lost_through;
  peer.sync_ticks = reply.sync_ticks;
  peer.leader_priority = reply.leader_priority;
  peer.is_fit_to_lead = reply.is_fit_to_lead;
}

CatchUpNotice ProgressTracker::NoticeOf(NodeId member) const {
  const auto entry = notices_.find(member);
  if (entry == notices_.end()) return {};
  const auto& [notice, tick] = entry->second;
  return now_ - tick <= static_cast<uint64_t>(options_.election_ticks) ? notice : CatchUpNotice();
}

ProgressTracker::Peer ProgressTracker::Get(NodeId member) const {
  const auto peer = peers_.find(member);
  return peer == peers_.end() ? Peer() : peer->second;
}

std::vector<MemberProgress> ProgressTracker::Report() const {
  std::vector<MemberProgress> members;
  // Lag is judged by time, because a slot may hold a few bytes or several megabytes.
  const Slot min_chosen =
      recent_watermarks_.empty() ? log_.watermark() : recent_watermarks_.front();
  for (const NodeId member : log_.other_members()) {
    const Peer peer = Get(member);
    members.push_back({.id = member,
                       .incarnation = peer.incarnation,
                       .chosen_through = peer.chosen_through,
                       .ticks_since_contact = static_cast<int>(TicksSinceContact(member)),
                       .follows_live_log = IsResponsive(member) && !NoticeOf(member).first_needed &&
                                           peer.chosen_through >= min_chosen,
                       .sync_ticks = peer.sync_ticks,
                       .leader_priority = peer.leader_priority,
                       .is_fit_to_lead = peer.is_fit_to_lead});
  }
  return members;
}

uint64_t ProgressTracker::TicksSinceContact(NodeId member) const {
  return member == options_.self ? 0 : now_ - Get(member).last_contact_tick;
}

bool ProgressTracker::IsResponsive(NodeId member) const {
  return TicksSinceContact(member) <= static_cast<uint64_t>(options_.election_ticks);
}

int ProgressTracker::TicksSinceQuorumContact() const {
  const ConfigurationHistory& history = log_.history();
  uint64_t max_ticks = 0;
  for (auto epoch = history.EpochOfNextSlot(log_.watermark()); epoch != history.end(); ++epoch) {
    absl::InlinedVector<uint64_t, 8> ticks;
    for (const NodeId id : epoch->configuration->voters()) ticks.push_back(TicksSinceContact(id));
    std::sort(ticks.begin(), ticks.end());
    max_ticks = std::max(max_ticks, ticks[epoch->configuration->quorum_size() - 1]);
  }
  return static_cast<int>(max_ticks);
}

std::optional<uint64_t> ProgressTracker::SyncTicksOfOtherVoters() const {
  const Configuration& configuration = *log_.history().latest().configuration;
  absl::InlinedVector<uint64_t, 8> sync_ticks;
  for (const auto& [node, peer] : peers_) {
    if (configuration.IsVoter(node) && IsResponsive(node)) {
      sync_ticks.push_back(peer.sync_ticks);
    }
  }
  if (sync_ticks.size() < configuration.quorum_size()) return std::nullopt;
  std::sort(sync_ticks.begin(), sync_ticks.end());
  return sync_ticks[configuration.quorum_size() - 1];
}

Slot ProgressTracker::MinDurableApplied() const {
  Slot min_applied = log_.durable_applied();
  for (const NodeId member : log_.history().MembersAfterSlot(log_.watermark())) {
    if (member != options_.self) min_applied = std::min(min_applied, Get(member).durable_applied);
  }
  return min_applied;
}

bool ProgressTracker::IsDurablyChosen(Slot slot) const {
  Tally members;
  if (log_.durable_chosen() >= slot) members.Add(options_.self);
  for (const auto& [node, peer] : peers_) {
    if (peer.durable_chosen >= slot) members.Add(node);
  }
  return members.IsQuorum(*log_.history().latest().configuration);
}

bool ProgressTracker::HasQuorumOfIntactLogs() const {
  Tally members;
  if (!log_.lost_through()) members.Add(options_.self);
  for (const auto& [node, peer] : peers_) {
    if (IsResponsive(node) && peer.is_log_intact) members.Add(node);
  }
  return log_.history().IsQuorumInAllConfigurations(members, log_.watermark());
}

bool LeadershipTransfer::IsEligible(NodeId peer) const {
  return log_.history().latest().configuration->IsVoter(peer) && progress_.IsResponsive(peer) &&
         !attempted_successors_.contains(peer);
}

NodeId LeadershipTransfer::SuccessorIfNotVoter() {
  if (log_.history().latest().configuration->IsVoter(options_.self)) return NodeId();
  // Wait one election timeout between attempts, so that writes can proceed if the transfer fails.
  if (deadline_ != 0 && progress_.now() < deadline_ + timeout_ticks()) return NodeId();
  NodeId most_advanced;
  std::pair<bool, Slot> best_rank;
  for (const auto& [node, peer] : progress_.peers()) {
    const std::pair rank(!peer.is_arbiter(), peer.chosen_through);
    if (!IsEligible(node) || (most_advanced && rank <= best_rank)) continue;
    most_advanced = node;
    best_rank = rank;
  }
  if (!most_advanced) attempted_successors_.clear();  // Start over on the next tick.
  return most_advanced;
}

// The leader applies a value only once it is durable in the local log, so a slow log delays every
// write even though the other voters form a quorum.
NodeId LeadershipTransfer::SuccessorIfLogIsSlow(uint64_t own_ticks, int doublings) {
  const bool is_slow =
      IsMuchSlowerSync(own_ticks, progress_.SyncTicksOfOtherVoters().value_or(own_ticks), options_);
  if (!is_slow || blocks_commands()) {
    slow_sync_count_ = 0;
    return NodeId();
  }
  if (slow_sync_count_++ == 0) slow_since_tick_ = progress_.now();
  const uint64_t earliest_tick =
      slow_since_tick_ + (kMinSlowElectionTimeouts * timeout_ticks() << doublings);
  if (slow_sync_count_ < kMinSlowSyncs || progress_.now() < earliest_tick) return NodeId();
  slow_sync_count_ = 0;
  NodeId fastest;
  std::pair<bool, uint64_t> lowest_cost;
  for (const auto& [node, peer] : progress_.peers()) {
    const bool is_lagging = peer.chosen_through + options_.window < log_.watermark();
    if (!IsEligible(node) || is_lagging || !IsMuchSlowerSync(own_ticks, peer.sync_ticks, options_))
      continue;
    const std::pair cost(peer.is_arbiter(), peer.sync_ticks);
    if (fastest && cost >= lowest_cost) continue;
    fastest = node;
    lowest_cost = cost;
  }
  if (!fastest) attempted_successors_.clear();  // Start over with the next attempt.
  return fastest;
}

void LeadershipTransfer::Start(NodeId successor) {
  SYNOD_CHECK(successor && successor != options_.self);
  deadline_ = progress_.now() + timeout_ticks();
  attempted_successors_.insert(successor);
  successor_ = successor;
  paused_forwarders_ = Tally();
}

bool LeadershipTransfer::MayFinishDraining(bool is_idle) const {
  if (progress_.now() + timeout_ticks() / 2 >= deadline_) return true;
  return is_idle && std::ranges::all_of(log_.other_members(), [&](NodeId member) {
           return paused_forwarders_.Has(member) || !progress_.IsResponsive(member);
         });
}

Leader::Leader(Ballot ballot, uint64_t boot_id, const ReplicaOptions* options,
               const Incarnations* incarnations, ReplicatedLog* log, CommandQueue* queue,
               ReadRequests* local_reads, Outbox* outbox)
    : boot_id_(boot_id),
      options_(*options),
      incarnations_(*incarnations),
      log_(*log),
      queue_(*queue),
      local_reads_(*local_reads),
      outbox_(*outbox),
      proposer_(&log->history(), ballot, options->window, options->window_bytes) {
  SYNOD_CHECK(ballot.node == options_.self && incarnations_.may_vote());
}

void Leader::SendPrepare() {
  const Prepare prepare{ballot(), log_.watermark()};
  prepare_watermark_ = prepare.chosen_through;
  for (const NodeId voter : proposer_.VotersToPrepare(log_.watermark())) {
    // Send only after the local promise is durable, so that a restart cannot reuse this ballot.
    if (voter != options_.self) outbox_.SendAfterSync(voter, prepare);
  }
}

bool Leader::OnPromise(NodeId from, const Promise& promise, uint64_t now) {
  SYNOD_CHECK(promise.ballot == ballot());
  if (!proposer_.OnPromise(from, promise, log_.watermark())) return false;
  SYNOD_CHECK(proposer_.MustRepropose()) << "a new leader must propose its barrier";
  now_ = watermark_change_tick_ = now;
  BroadcastHeartbeat(read_rounds_.round());
  for (const uint64_t wire_id : local_reads_.PendingWireIds()) AddLocalRead(wire_id);
  return true;
}

void Leader::OnConfigurationChanged() {
  if (is_sealed()) seal_ = Seal::kPending;
  SendPrepare();  // Ask the new voters for a promise before sending them proposals.
}

void Leader::OnWatermarkAdvanced() {
  if (is_serving() && !std::exchange(has_served_, true)) {
    options_.observer->OnServing();
    if (const auto configuration = incarnations_.ConfigurationWithIncarnations(log_.history())) {
      const ConfigurationChange change{
          Slot(), Configuration(configuration->members(), options_.candidate_uuid)};
      // No client waits for this command, so its sequence number only has to be unique.
      incarnations_proposal_ = Value::FromCommands(
          {{{options_.self, boot_id_}, change.Encode(), CommandKind::kConfiguration}});
    }
  }
  // The leader receives no heartbeats, so it reports its own recovery to the log.
  if (log_.lost_through() && IsRecoveryComplete()) log_.MaybeMarkRepaired(ballot());
  // A Promise message may be too small to hold all of an acceptor's votes. The leader cannot serve
  // requests until it has seen all votes and reproposed their values. The leader therefore asks for
  // the remaining votes as soon as all slots reported so far have a chosen value.
  if (prepare_watermark_ != log_.watermark() && LacksPromises()) SendPrepare();
}

bool Leader::LacksPromises() const {
  return proposer_.next_slot() == log_.watermark().next() && !proposer_.HasQuorumForNextSlot();
}

bool Leader::Tick() {
  SYNOD_CHECK(is_elected());
  ++now_;
  progress_.Tick();
  const bool lost_quorum = progress_.TicksSinceQuorumContact() > options_.election_ticks;
  if (lost_quorum || IsLogStalled() || IsStuck()) return false;
  if (const NodeId successor = transfer_.SuccessorIfNotVoter()) TransferTo(successor);
  const bool has_pending_commands =
      proposer_.HasCommandsInFlight() || (!queue_.empty() && outbox_.IsSyncing());
  if (transfer_.is_draining() && has_pending_commands) transfer_.ExtendByOneTick();
  if (now_ % static_cast<uint64_t>(options_.heartbeat_ticks) == 0) {
    MaybeSealConfiguration();
    BroadcastHeartbeat(read_rounds_.round());
  }
  const auto resend_ticks = static_cast<uint64_t>(std::max(2, options_.election_ticks / 2));
  if (now_ % resend_ticks == 0) SendPrepare();
  for (Proposer::Resend& resend :
       proposer_.TakeOverdueAccepts(now_, resend_ticks, kMaxResendSlotsPerTick, log_.watermark())) {
    // The leader's own vote is only waiting for the log sync, so a retransmission would not help.
    if (resend.to != options_.self) outbox_.Send(resend.to, std::move(resend.accept));
  }
  return true;
}

bool Leader::IsLogStalled() const {
  // With one or two voters, every leader needs this log, so stepping down would only fail requests.
  const Configuration& configuration = *log_.history().latest().configuration;
  const bool is_in_every_quorum = configuration.IsVoter(options_.self) &&
                                  configuration.quorum_size() == configuration.voters().size();
  return outbox_.PendingSyncTicks(now_) >
         (is_in_every_quorum ? kMaxTimeoutFactor * static_cast<uint64_t>(options_.log_stall_ticks)
                             : TimeoutForSyncs(options_.log_stall_ticks));
}

// Returns true if the watermark has not advanced for an election timeout and another leader might
// make progress. There are two cases:
//   1. A promise reported some slots as chosen, but this node could not learn them. The node that
//      knew their values may be down. The next phase 1 recovers the values from the other nodes'
//      votes.
//   2. The next slot lacks a quorum of complete promises (see promises.h).
bool Leader::IsStuck() {
  const Slot watermark = log_.watermark();
  if (watermark != observed_watermark_) {
    observed_watermark_ = watermark;
    watermark_change_tick_ = now_;
  }
  // A peer sends chosen values only after its pending records are durable.
  if (now_ - watermark_change_tick_ <= TimeoutForSyncs(options_.election_ticks)) {
    return false;
  }
  return watermark < proposer_.max_chosen_through() || LacksPromises();
}

// Returns how long the leader waits for a step that involves log syncs. The result is
// `normal_ticks` unless the disks of the cluster are slow.
uint64_t Leader::TimeoutForSyncs(int normal_ticks) const {
  // If every quorum includes this node, no other leader could be faster than the local log.
  const uint64_t sync_ticks =
      progress_.SyncTicksOfOtherVoters().value_or(outbox_.last_sync_ticks());
  const auto min_ticks = static_cast<uint64_t>(normal_ticks);
  return std::clamp(kSyncsPerTimeout * sync_ticks, min_ticks, kMaxTimeoutFactor * min_ticks);
}

// Seals the latest configuration once a quorum of its voters has durably recorded that all slots of
// the earlier configurations are chosen. Until then, a crash could leave those slots unresolved,
// and only a quorum of the old configuration could recover them. Removed members must therefore
// keep running until the configuration is sealed.
void Leader::MaybeSealConfiguration() {
  const ConfigurationHistory::Epoch& latest = log_.history().latest();
  if (is_sealed() || !latest.chosen_at || !is_serving()) return;
  const Slot last_old_slot(latest.effective_from.value() - 1);
  if (log_.watermark() < last_old_slot) return;
  // Each member persists its current watermark when it logs its vote for a no-op.
  seal_ = progress_.IsDurablyChosen(last_old_slot) ? Seal::kSealed : Seal::kNeedsNoOp;
}

bool Leader::OnForward(NodeId from, Forward& forward) {
  SYNOD_CHECK(is_elected() && forward.ballot == ballot());
  // Stepping down clears the table. This is safe because in-flight Forward messages carry the old
  // ballot and will be ignored.
  if (last_forward_numbers_.size() >= kMaxForwardBootIds) return false;
  uint64_t& last_number = last_forward_numbers_[{from, forward.boot_id}];
  if (forward.number <= last_number) return true;
  last_number = forward.number;
  CommandsRejected rejection;
  for (Command& command : forward.commands) {
    const uint64_t sequence = command.id.sequence;
    if (!queue_.Push(std::move(command))) rejection.sequences.push_back(sequence);
  }
  if (!rejection.sequences.empty()) outbox_.Send(from, std::move(rejection));
  return true;
}

std::optional<ChosenValue> Leader::OnAccepted(NodeId from, Slot slot) {
  if (from != options_.self) progress_.RecordContact(from);
  return proposer_.OnAccepted(from, slot);
}

void Leader::OnHeartbeatReply(NodeId from, const HeartbeatReply& reply) {
  SYNOD_CHECK(is_elected() && reply.ballot == ballot());
  progress_.OnHeartbeatReply(from, reply);
  log_.AllowTruncation(progress_.MinDurableApplied());
  ConfirmRead(from, reply.read_round);
  if (reply.forwarding_paused) transfer_.OnForwardingPaused(from);
}

bool Leader::TransferTo(NodeId successor) {
  if (successor == options_.self) return false;
  if (!log_.history().IsVoterAfterSlot(successor, log_.watermark())) return false;
  transfer_.Start(successor);
  BroadcastHeartbeat(read_rounds_.round());
  return true;
}

bool Leader::TransferIfLogIsSlow(int doublings) {
  const NodeId successor = transfer_.SuccessorIfLogIsSlow(outbox_.last_sync_ticks(), doublings);
  return successor && TransferTo(successor);
}

bool Leader::ShouldSendTakeOver() const {
  return transfer_.is_draining() &&
         transfer_.MayFinishDraining(queue_.empty() && !proposer_.HasCommandsInFlight());
}

bool Leader::NeedsFlush() const {
  return MayProposeBatch() || MustAnnounceWatermark() || ShouldStartReadRound() ||
         ShouldSendTakeOver();
}

void Leader::Flush() {
  const Slot watermark = log_.watermark();
  SYNOD_CHECK(is_elected() && announced_watermark_ <= watermark);
  while (MayProposeBatch()) {
    const Accept accept = proposer_.MustRepropose()
                              ? Repropose()
                              : proposer_.Propose(TakeNextValue(), watermark, now_);
    for (const NodeId member : log_.other_members()) {
      // If the quorum needs a paused voter, that voter receives the retransmission in Tick().
      if (!progress_.NoticeOf(member).pauses_accepts) outbox_.Send(member, accept);
    }
    log_.OnAccept(accept);
    announced_watermark_ = watermark;
  }
  if (ShouldStartReadRound()) {
    StartReadRound();
  } else if (MustAnnounceWatermark()) {
    BroadcastHeartbeat(0);
  }
  if (ShouldSendTakeOver()) outbox_.Send(transfer_.FinishDraining(), TakeOver{ballot()});
}

Accept Leader::Repropose() {
  const Ballot vote = proposer_.HighestVoteInNextSlot();
  Accept accept = proposer_.Repropose(log_.watermark(), now_);
  options_.observer->OnRepropose(accept, vote, /*is_barrier=*/accept.slot == proposer_.barrier());
  return accept;
}

bool Leader::MayProposeBatch() const {
  if (!proposer_.CanPropose(log_.watermark())) return false;
  if (proposer_.MustRepropose() || incarnations_proposal_ || MustProposeNoOp()) return true;
  // During a leadership transfer, stop proposing once TakeOver has been sent to the successor.
  // Otherwise, the successor might start its election before it has received the latest proposal.
  if (queue_.empty() || (!accepts_commands() && !transfer_.is_draining())) return false;
  if (queue_.next_kind() == CommandKind::kConfiguration && !MayChangeConfiguration()) return false;
  // Propose immediately if the log is idle. While the log is syncing, propose only full batches.
  return !outbox_.IsSyncing() || queue_.bytes() >= options_.max_batch_bytes;
}

// Returns true if the leader should propose a no-op to complete a configuration change. The next
// change must wait until the latest configuration is in effect and sealed.
// Neither can happen until more slots are chosen. No-ops are unnecessary if a regular command is
// next in the queue. See Paxos Made Simple, section 3, on filling slots with no-ops.
bool Leader::MustProposeNoOp() const {
  if (!queue_.empty() && queue_.next_kind() != CommandKind::kConfiguration) return false;
  return seal_ == Seal::kNeedsNoOp ||
         proposer_.next_slot() < log_.history().latest().effective_from;
}

// The first configuration change must record the initial members' incarnations (see
// incarnations.h), because no later change can do so. Without that record, a node that missed the
// initial Greeting messages would never be allowed to vote.
bool Leader::MayChangeConfiguration() const {
  return log_.history().latest().chosen_at
             ? is_sealed()
             : !incarnations_.ConfigurationWithIncarnations(log_.history());
}

Value Leader::TakeNextValue() {
  if (incarnations_proposal_) return *std::exchange(incarnations_proposal_, {});
  const bool is_no_op = MustProposeNoOp();
  if (seal_ == Seal::kNeedsNoOp) seal_ = Seal::kPending;
  return is_no_op
             ? Value()
             : Value::FromCommands(queue_.Take(options_.max_batch_bytes, options_.starts_slot));
}

bool Leader::MustAnnounceWatermark() const {
  // If commands are queued, the next Accept will carry the watermark.
  return announced_watermark_ < log_.watermark() && queue_.empty();
}

Heartbeat Leader::MakeHeartbeat(uint64_t read_round) const {
  return {.ballot = ballot(),
          .chosen_through = log_.watermark(),
          .read_round = read_round,
          .truncated_through = log_.truncated_through(),
          .recovery_complete = IsRecoveryComplete(),
          .sealed_slot = is_sealed() ? log_.history().latest().chosen_at : Slot(),
          .transferring = !accepts_commands()};
}

void Leader::BroadcastHeartbeat(uint64_t read_round) {
  announced_watermark_ = log_.watermark();
  outbox_.Broadcast(log_.other_members(), MakeHeartbeat(read_round));
}

void Leader::OnReadRequest(NodeId from, const ReadRequest& request) {
  const Slot watermark = log_.watermark();
  // The follower sent this request after its read began, so the request confirms this node's
  // leadership just as a heartbeat reply would. The confirmation is valid only for that read,
  // because reads on other nodes may have begun later.
  if (request.confirms_leader && request.ballot == ballot() && IsRecoveryComplete()) {
    Tally acks;
    acks.Add(options_.self);
    acks.Add(from);
    if (acks.IsQuorum(*log_.history().EpochOfNextSlot(watermark)->configuration)) {
      if (announced_watermark_ < watermark) BroadcastHeartbeat(0);
      outbox_.Send(from, ReadReply{request.read_id, watermark});
      return;
    }
  }
  read_rounds_.Add({from, request.read_id});
}

// Reads must wait until the leader has completed recovery, because recovery may reveal a new
// configuration. The members of that configuration may already have committed writes that the
// leader has not seen.
bool Leader::ShouldStartReadRound() const {
  return read_rounds_.ShouldStart() && IsRecoveryComplete();
}

void Leader::StartReadRound() {
  SYNOD_CHECK(is_serving());
  const Slot watermark = log_.watermark();
  read_rounds_.Start(watermark, log_.history().EpochOfNextSlot(watermark)->configuration);
  const uint64_t round = read_rounds_.round();
  const bool is_watermark_new = std::exchange(announced_watermark_, watermark) < watermark;
  Heartbeat heartbeat = MakeHeartbeat(round);
  for (const NodeId member : log_.other_members()) {
    // A non-voting member cannot confirm the round, but its reads wait for the watermark.
    const bool is_non_voting = !log_.history().IsVoterAfterSlot(member, watermark) &&
                               log_.history().latest().configuration->Contains(member);
    heartbeat.read_round = is_non_voting ? 0 : round;
    if (!is_non_voting || is_watermark_new) outbox_.Send(member, heartbeat);
  }
  ConfirmRead(options_.self, round);
}

void Leader::ConfirmRead(NodeId voter, uint64_t round) {
  const auto confirmed = read_rounds_.OnAck(voter, round);
  if (!confirmed) return;
  SYNOD_CHECK(confirmed->slot <= announced_watermark_);
  for (const ReadRounds::Reader& reader : confirmed->readers) {
    if (reader.node != options_.self) {
      outbox_.Send(reader.node, ReadReply{reader.read_id, confirmed->slot});
    } else if (const auto read_id = local_reads_.Complete(reader.read_id)) {
      outbox_.AddRead({*read_id, confirmed->slot});
    }
  }
}

}  // namespace synod::paxos
