#include "services/paxos/replica.h"

#include <algorithm>
#include <iterator>
#include <optional>
#include <utility>
#include <variant>

#include "common/base/check.h"
#include "services/paxos/catch_up.h"
#include "services/paxos/leader.h"
#include "services/paxos/leader_placement.h"
#include "services/paxos/replicated_log.h"

namespace synod::paxos {
namespace {

// The follower's side of the exchange with a leader: forwards commands and reads, and replies to
// heartbeats. `leader` is the current leader's ballot, or Ballot() if there is no leader.
class Follower {
 public:
  // The pointers must outlive the follower.
  Follower(uint32_t leader_priority, const Incarnations* incarnations, const ReplicatedLog* log,
           Outbox* outbox)
      : leader_priority_(leader_priority),
        incarnations_(*incarnations),
        log_(*log),
        outbox_(*outbox) {}

  void set_fit_to_lead(bool is_fit) { is_fit_to_lead_ = is_fit; }

  // Returns the slot of the latest configuration that a leader reported as sealed.
  Slot sealed_slot() const { return sealed_slot_; }
  bool MayForward(const Ballot& leader) const { return leader && leader != transferring_ballot_; }

  void SendCommands(const Ballot& leader, uint64_t boot_id, std::vector<Command> commands) {
    SYNOD_CHECK(MayForward(leader));
    outbox_.Send(leader.node, Forward{leader, boot_id, ++forward_number_, std::move(commands)});
  }

  void SendReadRequest(const Ballot& leader, uint64_t wire_id) {
    const bool confirms_leader = incarnations_.may_vote() && log_.promised() <= leader;
    outbox_.Send(leader.node, ReadRequest{leader, wire_id, confirms_leader});
  }

  void OnHeartbeat(const Heartbeat& heartbeat, uint64_t now) {
    SYNOD_CHECK(heartbeat.ballot >= log_.promised()) << "a deposed leader must not be confirmed";
    sealed_slot_ = std::max(sealed_slot_, heartbeat.sealed_slot);
    transferring_ballot_ = heartbeat.transferring ? heartbeat.ballot : Ballot();
    if (heartbeat.read_round == 0) return;
    // If this node is not allowed to vote, it replies with round 0, which does not confirm any
    // read. Such a node may have made a promise to a newer leader and then lost its log.
    const uint64_t round = incarnations_.may_vote() ? heartbeat.read_round : 0;
    const uint64_t sync_ticks = std::max(outbox_.last_sync_ticks(), outbox_.PendingSyncTicks(now));
    outbox_.Send(heartbeat.ballot.node,
                 HeartbeatReply{
                     .ballot = heartbeat.ballot,
                     .read_round = round,
                     .chosen_through = log_.watermark(),
                     .durable_applied = log_.durable_applied(),
                     .incarnation = incarnations_.local_incarnation(),
                     .durable_chosen = log_.durable_chosen(),
                     .lost_through = log_.lost_through(),
                     .forwarding_paused = heartbeat.transferring,
                     .sync_ticks = sync_ticks,
                     .leader_priority = leader_priority_,
                     .is_fit_to_lead = is_fit_to_lead_ && log_.MayLead() && !log_.lost_through()});
  }

 private:
  const uint32_t leader_priority_;
  const Incarnations& incarnations_;
  const ReplicatedLog& log_;
  Outbox& outbox_;
  uint64_t forward_number_ = 0;  // Sequence number of the last Forward message sent.
  Ballot transferring_ballot_;   // Ballot of the leader, if it is transferring leadership.
  Slot sealed_slot_;
  bool is_fit_to_lead_ = false;
};

// Routes each input to the components that it concerns, and changes the node's role. No component
// calls back into this class.
class ReplicaImpl final : public Replica {
 public:
  ReplicaImpl(ReplicaOptions options, RecoveredState recovered)
      : options_(std::move(options)),
        incarnations_(options_.self, recovered.incarnation, recovered.may_vote,
                      std::move(recovered.incarnations)),
        catch_up_(2 * options_.heartbeat_ticks, std::move(recovered.contacts)),
        log_(&options_, &incarnations_, &outbox_, std::move(recovered)) {
    if (is_joining()) return;
    OnConfigurationChanged();
    // The only voter has no leader to wait for. A new one may be the wiped founder of a larger
    // cluster, whose members need the time to reject it.
    if (is_only_voter() && log_.watermark() > Slot())
      election_.ScheduleEarlyPreVotes(/*delay_ticks=*/0);
  }

  void Step(Message message) override {
    if (message.to != options_.self || message.from == options_.self) return;
    // A joining node acts only on snapshot offers. It still remembers every sender as
    // a possible snapshot source, because its initial contacts may all have left the cluster.
    if (is_joining() && !std::holds_alternative<SnapshotOffer>(message.body)) {
      if (const auto* heartbeat = std::get_if<Heartbeat>(&message.body)) {
        catch_up_.ObservePeer(message.from, heartbeat->chosen_through);
      }
      return catch_up_.AddPeer(message.from);
    }
    Dispatch(message.from, message.body);
  }

  void Tick() override {
    ++now_;
    if (is_joining()) return MaybeRequestCatchUp();
    if (!is_leader()) {
      TickElection();
    } else if (!leader_->Tick()) {
      StepDown();
    }
    TickPlacement();
    const auto heartbeat_ticks = static_cast<uint64_t>(options_.heartbeat_ticks);
    if (now_ % heartbeat_ticks == 0) {
      for (const NodeId peer : incarnations_.UnacknowledgedVoters(log_.history())) {
        // A greeting acknowledges the peer's incarnation, whose record must be durable first.
        outbox_.SendAfterSync(peer, incarnations_.MakeGreeting(peer, /*response_wanted=*/true));
      }
    }
    if (now_ % (2 * heartbeat_ticks) == 0) ResendReadRequests();
    MaybeRequestCatchUp();
  }

  void OnPeerDown(NodeId peer) override {
    if (election_.role() != Role::kFollower || election_.leader_ballot().node != peer) return;
    options_.observer->OnTrigger(ElectionTrigger::kLeaderDown);
    StepDown();
    if (!log_.MayLead() || is_arbiter()) return;
    // All followers notice the failure at about the same time. To avoid dueling, each one waits a
    // tick for every other follower with a lower ID. A follower that must catch up goes last.
    const std::vector<NodeId>& voters = log_.history().latest().configuration->voters();
    auto rank = std::count_if(voters.begin(), voters.end(),
                              [&](NodeId voter) { return voter != peer && voter < options_.self; });
    if (catch_up_.IsBehind(log_.watermark())) rank += std::ssize(voters);
    election_.ScheduleEarlyPreVotes(static_cast<int>(rank));
    if (rank == 0 && !IsLogDelayed()) StartPreVote();
  }

  Admission Propose(Command command) override {
    if (!AcceptsCommands()) return Admission::kNoLeader;
    return queue_.Push(std::move(command)) ? Admission::kAdmitted : Admission::kOverloaded;
  }
  void SetRejectCommands(bool reject) override { queue_.set_rejecting(reject); }
  void SetFitToLead(bool is_fit) override { follower_.set_fit_to_lead(is_fit); }

  void TransferLeadership(NodeId to) override {
    if (is_leader()) leader_->TransferTo(to);
  }

  Admission Read(uint64_t read_id) override {
    if (!is_leader() && !election_.leader_ballot()) return Admission::kNoLeader;
    const std::optional<uint64_t> wire_id = local_reads_.Register(read_id);
    if (!wire_id) return Admission::kOverloaded;
    if (!is_leader()) {
      follower_.SendReadRequest(election_.leader_ballot(), *wire_id);
    } else if (!leader_->AddLocalRead(*wire_id)) {
      local_reads_.Complete(*wire_id);
      return Admission::kOverloaded;
    }
    return Admission::kAdmitted;
  }
  void CancelReads() override { local_reads_.Clear(); }

  void OnPersisted(PersistToken token) override {
    outbox_.OnPersisted(token, now_);
    log_.OnPersisted();
    // The replies of the local acceptor count only once their records are durable.
    while (auto body = outbox_.TakeSelfMessage()) Dispatch(options_.self, *body);
    if (is_leader() && leader_->TransferIfLogIsSlow(placement_.SlowLogDoublings())) {
      placement_.OnSlowLogTransfer();
      ++slow_log_transfers_;
    }
  }

  void OnApplied(Slot durable_slot) override {
    log_.OnApplied(durable_slot);
    if (is_leader()) log_.AllowTruncation(leader_->progress().MinDurableApplied());
  }

  void OnSnapshotInstalled(Slot slot, ConfigurationHistory configurations) override {
    catch_up_.EndSnapshotFetch(/*is_installed=*/true);
    // A snapshot does not show whether the leader's proposals were chosen (see On(Learned)).
    if (leader_ && leader_->proposer().HasProposalThrough(slot)) StepDown();
    if (!log_.OnSnapshotInstalled(slot, std::move(configurations))) return;
    CollectChosenValues();
    OnConfigurationChanged();
    OnWatermarkAdvanced();
  }
  void OnSnapshotFetchFailed() override { catch_up_.EndSnapshotFetch(/*is_installed=*/false); }

  bool HasReady() const override {
    if (!outbox_.empty() || log_.HasValuesToApply()) return true;
    return is_leader() ? leader_->NeedsFlush() : !queue_.empty() && AcceptsCommands();
  }

  Ready TakeReady() override {
    if (is_leader()) {
      leader_->Flush();
    } else if (const Ballot leader = election_.leader_ballot(); follower_.MayForward(leader)) {
      while (!queue_.empty()) {
        follower_.SendCommands(leader, boot_id_, queue_.Take(options_.max_batch_bytes));
      }
    }
    Ready ready = outbox_.Take(now_);
    ready.chosen = log_.TakeValuesToApply();
    return ready;
  }

  ReplicaStatus status() const override {
    ReplicaStatus status;
    status.role = election_.role();
    status.promised = log_.promised();
    status.leader_ballot = election_.leader_ballot();
    status.leader = status.leader_ballot.node;
    status.leader_serving = is_leader() && leader_->is_serving();
    status.accepts_commands = AcceptsCommands();
    status.chosen_through = log_.watermark();
    status.ticks_since_quorum_contact = is_leader() ? leader_->progress().TicksSinceQuorumContact()
                                                    : election_.ticks_since_contact();
    status.slow_log_transfers = slow_log_transfers_;
    status.priority_transfers = priority_transfers_;
    status.may_vote = incarnations_.may_vote();
    status.wiped = incarnations_.wiped();
    if (log_.history().empty()) return status;
    status.configuration_slot = log_.history().latest().chosen_at;
    status.configuration = log_.history().latest().configuration;
    status.sealed_slot = is_leader() && leader_->is_sealed() ? log_.history().latest().chosen_at
                                                             : follower_.sealed_slot();
    // A configuration is sealed once the cluster no longer needs the members that it removed. This
    // node counts as removed only if its latest known configuration is the sealed one. If the
    // sealed configuration is newer, it might include this node.
    status.removed = status.sealed_slot && status.sealed_slot == status.configuration_slot &&
                     !status.configuration->Contains(options_.self);
    return status;
  }

  std::vector<MemberProgress> progress() const override {
    return is_leader() ? leader_->progress().Report() : std::vector<MemberProgress>();
  }
  Slot truncated_through() const override { return log_.truncated_through(); }

 private:
  bool is_joining() const { return log_.history().empty(); }
  bool is_leader() const { return election_.role() == Role::kLeader; }
  bool is_only_voter() const {
    return log_.history().latest().configuration->voters() == std::vector{options_.self};
  }
  bool is_arbiter() const { return options_.leader_priority == 0 && !is_only_voter(); }
  bool OwnsBallot(const Ballot& ballot) const { return leader_ && leader_->ballot() == ballot; }
  bool AcceptsCommands() const {
    if (is_leader()) return leader_->accepts_commands();
    return follower_.MayForward(election_.leader_ballot());
  }

  void Dispatch(NodeId from, MessageBody& body) {
    std::visit([&](auto& message) { On(from, message); }, body);
    SYNOD_CHECK(is_leader() == (leader_ && leader_->is_elected()));
    SYNOD_CHECK(!is_leader() || OwnsBallot(election_.leader_ballot()));
  }

  // Elections (docs/internals/protocol.md, "Election").

  void TickElection() {
    // The election in progress may be waiting for this node's promise. Another election would have
    // to wait for the same disk.
    if (IsLogDelayed() && !election_.leader_ballot()) election_.ResetTimer();
    if (!election_.Tick()) return;
    // Forget an unresponsive leader even if this node cannot become the leader itself.
    if (!log_.MayLead() || IsLogDelayed() || YieldsToOtherCandidates()) return StepDown();
    // A candidate keeps its ballot until the new pre-vote succeeds. Voters that are still syncing
    // their promises deny the pre-vote, and those promises then elect the candidate.
    election_.StepDown(election_.ticks_since_contact());
    StartPreVote();
  }

  // Returns true if this node could not make a promise durable in time.
  bool IsLogDelayed() const {
    return outbox_.PendingSyncTicks(now_) > static_cast<uint64_t>(options_.election_ticks / 2);
  }

  // Returns true if the other voters should time out first. A leader cannot serve before it has
  // caught up, and an arbiter should lead only if no other voter can.
  bool YieldsToOtherCandidates() const {
    return (catch_up_.is_far_behind() || is_arbiter()) &&
           election_.ticks_since_contact() < 2 * options_.election_ticks;
  }

  void TickPlacement() {
    const Configuration& configuration = *log_.history().latest().configuration;
    placement_.Tick(std::max(log_.promised(), election_.leader_ballot()), configuration);
    if (!is_leader() || !leader_->IsRecoveryComplete() || !leader_->accepts_commands()) return;
    const NodeId successor =
        placement_.ChooseSuccessor(progress(), configuration, outbox_.last_sync_ticks());
    if (successor && leader_->TransferTo(successor)) ++priority_transfers_;
  }

  void StartPreVote() {
    SYNOD_CHECK(!is_leader() && log_.MayLead());
    const PreVote pre_vote = election_.StartPreVote(log_.watermark());
    options_.observer->OnPreVote(pre_vote, *log_.history().latest().configuration);
    outbox_.Broadcast(log_.other_members(), pre_vote);
    On(options_.self, PreVoteReply{pre_vote.ballot, true, log_.promised(), Slot()});
  }

  void On(NodeId from, const PreVote& pre_vote) {
    catch_up_.ObservePeer(from, pre_vote.chosen_through);
    if (!incarnations_.may_vote()) return;
    const bool granted = !election_.HasLiveLeader() && !IsLogDelayed();
    if (granted) election_.CancelEarlyPreVotes();  // Do not compete with the sender.
    outbox_.Send(from, PreVoteReply{pre_vote.ballot, granted, log_.promised(), log_.watermark()});
  }

  void On(NodeId from, const PreVoteReply& reply) {
    if (from != options_.self) catch_up_.ObservePeer(from, reply.chosen_through);
    options_.observer->OnPreVoteReply(from, reply);
    if (election_.OnPreVoteReply(from, reply, log_.watermark())) StartPrepare();
  }

  void On(NodeId from, const TakeOver& take_over) {
    // Only the current leader may send TakeOver. A delayed duplicate is ignored because the leader
    // ballot has changed by then.
    if (take_over.ballot != election_.leader_ballot() || take_over.ballot.node != from) return;
    if (!log_.MayLead()) return;
    options_.observer->OnTrigger(ElectionTrigger::kTransfer);
    StartPrepare();
  }

  void StartPrepare() {
    SYNOD_CHECK(!is_leader());
    const Ballot ballot = election_.StartPrepare();
    leader_.emplace(ballot, boot_id_, &options_, &incarnations_, &log_, &queue_, &local_reads_,
                    &outbox_);
    const Prepare prepare{ballot, log_.watermark()};
    options_.observer->OnPrepare(prepare, *log_.history().latest().configuration);
    On(options_.self, prepare);
    leader_->SendPrepare();
  }

  void On(NodeId from, const Prepare& prepare) {
    if (prepare.ballot.node != from || !incarnations_.may_vote()) return;
    if (!log_.OnPrepare(prepare)) return;
    if (from != options_.self) StepDown();
    election_.OnPromised(prepare.ballot);
  }

  void On(NodeId from, const Promise& promise) {
    if (from != options_.self) catch_up_.ObservePeer(from, promise.chosen_through);
    if (!OwnsBallot(promise.ballot)) return;
    options_.observer->OnPromise(from, promise);
    if (!leader_->OnPromise(from, promise, now_)) return;
    election_.OnElected(promise.ballot);
    options_.observer->OnElected();
  }

  void On(NodeId from, const BallotRejected& reject) {
    options_.observer->OnRejected(from, reject);
    election_.ObserveBallot(reject.promised);
    if (OwnsBallot(reject.ballot)) StepDown();
  }

  void StepDown() {
    election_.StepDown(is_leader() ? leader_->progress().TicksSinceQuorumContact()
                                   : election_.ticks_since_contact());
    if (!leader_) return;
    leader_.reset();
    // Drop the forwarded commands, because they are valid only at the ballot that just ended. Their
    // senders will detect the leader change. Keep this node's own queued commands: they have not
    // been proposed yet and can go to the next leader.
    queue_.KeepOnlyFrom(options_.self);
  }

  // Messages to the leader.

  void On(NodeId from, const Accepted& accepted) {
    if (!is_leader() || !OwnsBallot(accepted.ballot)) return;
    if (auto chosen = leader_->OnAccepted(from, accepted.slot)) {
      log_.Choose(*std::move(chosen));
      OnWatermarkAdvanced();
    }
  }

  void On(NodeId from, const HeartbeatReply& reply) {
    catch_up_.ObservePeer(from, reply.chosen_through);
    if (!is_leader() || !OwnsBallot(reply.ballot)) return;
    leader_->OnHeartbeatReply(from, reply);
    if (reply.lost_through >= reply.ballot) MaybeRaiseBallot();
  }

  // Called when a member has lost votes at the current ballot. The member's log counts as damaged
  // until a leader with a higher ballot completes recovery, so this leader runs phase 1 again at a
  // higher ballot. Otherwise, more and more logs would become damaged under a long-lived leader.
  // Eventually, no member could report all of its votes in a promise (see promises.h). The leader
  // raises the ballot only when it can reach a quorum of members with intact logs. Without such a
  // quorum, it could not serve requests at the new ballot.
  void MaybeRaiseBallot() {
    if (!leader_->IsRecoveryComplete() || !log_.MayLead()) return;
    log_.MaybeMarkRepaired(leader_->ballot());
    if (!leader_->progress().HasQuorumOfIntactLogs()) return;
    options_.observer->OnTrigger(ElectionTrigger::kLostVotes);
    StepDown();
    StartPrepare();
  }

  void On(NodeId from, const ReadRequest& request) {
    if (is_leader()) leader_->OnReadRequest(from, request);
  }

  void On(NodeId from, Forward& forward) {
    if (is_leader() && OwnsBallot(forward.ballot) && !leader_->OnForward(from, forward)) StepDown();
  }

  // Messages from the leader.

  void On(NodeId from, const Accept& accept) {
    if (accept.ballot.node != from) return;
    if (log_.OnAccept(accept)) FollowLeader(accept.ballot, accept.chosen_through);
  }

  void On(NodeId from, const Heartbeat& heartbeat) {
    if (heartbeat.ballot.node != from) return;
    if (heartbeat.ballot < log_.promised()) {
      return outbox_.Send(from, BallotRejected{heartbeat.ballot, log_.promised()});
    }
    FollowLeader(heartbeat.ballot, heartbeat.chosen_through);
    log_.OnHeartbeat(heartbeat);
    follower_.OnHeartbeat(heartbeat, now_);
  }

  void FollowLeader(const Ballot& ballot, Slot watermark) {
    SYNOD_CHECK(ballot.node != options_.self && ballot >= log_.promised());
    const bool is_new_leader = election_.leader_ballot() != ballot;
    if (is_new_leader) {
      StepDown();
      options_.observer->OnFollow(ballot);
    }
    election_.OnLeaderMessage(ballot);
    catch_up_.ObservePeer(ballot.node, watermark);
    log_.OnWatermark(watermark, ballot);
    OnWatermarkAdvanced();
    if (is_new_leader) ResendReadRequests();
  }

  void ResendReadRequests() {
    const Ballot leader = election_.leader_ballot();
    if (is_leader() || !leader) return;
    for (const uint64_t id : local_reads_.PendingWireIds()) follower_.SendReadRequest(leader, id);
  }

  void On(NodeId from, const ReadReply& reply) {
    if (const auto read_id = local_reads_.Complete(reply.read_id)) {
      outbox_.AddRead({*read_id, reply.slot});
    }
    // The leader announced its watermark before it sent this reply. That announcement may have been
    // lost, so catch up.
    if (reply.slot > log_.watermark()) {
      catch_up_.ObservePeer(from, reply.slot);
      MaybeRequestCatchUp();
    }
  }

  void On(NodeId /*from*/, const CommandsRejected& rejection) {
    outbox_.AddRejectedSequences(rejection.sequences);
  }

  // Learning and membership.

  void MaybeRequestCatchUp() {
    const CatchUp::Position position{!is_joining(), log_.watermark(), log_.durable_chosen(),
                                     kMaxVoteWindowsAhead * options_.window};
    if (const auto notice = catch_up_.TakeNotice(position, now_)) {
      outbox_.Broadcast(catch_up_.peers(), *notice);
    }
    const std::optional<NodeId> peer = is_joining() ? catch_up_.PeerToQueryForSnapshot(now_)
                                                    : catch_up_.PeerToQuery(log_.watermark(), now_);
    if (!peer) return;
    outbox_.Send(*peer, is_joining()
                            ? LearnRequest()
                            : LearnRequest{log_.watermark().next(), catch_up_.window_bytes()});
  }

  void On(NodeId from, const CatchUpNotice& notice) {
    if (is_leader()) leader_->OnCatchUpNotice(from, notice);
  }

  void On(NodeId from, const LearnRequest& request) {
    if (request.first_slot > log_.watermark()) return;
    outbox_.AddLearnReply({from, request.first_slot, log_.watermark(), request.window_bytes});
  }

  void On(NodeId from, const Learned& learned) {
    catch_up_.ObservePeer(from, learned.chosen_through);
    // A leader's watermark tells the followers that their votes at its ballot are chosen. It must
    // therefore never pass a slot in which a value other than the leader's proposal was chosen.
    for (const ChosenValue& chosen : learned.values) {
      if (leader_ && leader_->proposer().IsOverruledBy(chosen)) StepDown();
    }
    // If the response did not advance the watermark, the next request waits for the retry timeout.
    if (log_.OnLearned(learned)) catch_up_.OnLearned(learned, now_);
    OnWatermarkAdvanced();
  }

  void On(NodeId from, const SnapshotOffer& offer) {
    if (offer.slot <= log_.watermark() || !catch_up_.TryStartSnapshotFetch(from)) return;
    outbox_.AddSnapshotFetch({from, log_.watermark().next()});
  }

  void OnWatermarkAdvanced() {
    CollectChosenValues();
    log_.MaybeMarkRepaired(Ballot());
    if (is_leader()) leader_->OnWatermarkAdvanced();
    MaybeRequestCatchUp();
  }

  void CollectChosenValues() {
    const bool history_changed = log_.CollectChosenValues();
    if (leader_) leader_->DiscardChosenSlots();
    if (history_changed) OnConfigurationChanged();
  }

  void OnConfigurationChanged() {
    catch_up_.SetPeers(log_.other_members());
    MaybeEnableVoting();
    if (leader_) leader_->OnConfigurationChanged();
  }

  void MaybeEnableVoting() {
    if (const auto record = incarnations_.TryEnableVoting(log_.history())) outbox_.Persist(*record);
  }

  void On(NodeId from, const Greeting& greeting) {
    if (const auto record = incarnations_.OnGreeting(from, greeting)) {
      outbox_.Persist(*record);
    }
    MaybeEnableVoting();
    // The response acknowledges the peer's incarnation and says whether this node may vote. Both
    // facts must be durable before the response is sent.
    if (greeting.response_wanted) {
      outbox_.SendAfterSync(from, incarnations_.MakeGreeting(from, /*response_wanted=*/false));
    }
  }

  const ReplicaOptions options_;
  // Each user of random numbers adds its own offset to the seed, so that their numbers differ.
  const uint64_t boot_id_ = Random(options_.seed + 2).Next();  // Identifies this process run.
  uint64_t now_ = 0;                                           // In ticks.
  uint64_t slow_log_transfers_ = 0;
  uint64_t priority_transfers_ = 0;

  Outbox outbox_{options_.self};
  Incarnations incarnations_;
  CatchUp catch_up_;
  ReplicatedLog log_;
  Election election_{&log_.history(), options_.self, options_.election_ticks, log_.promised(),
                     Random(options_.seed)};
  CommandQueue queue_{options_.max_pending_bytes};
  ReadRequests local_reads_{Random(options_.seed + 1).Next(), options_.max_pending_reads};
  Follower follower_{options_.leader_priority, &incarnations_, &log_, &outbox_};
  LeaderPlacement placement_{&options_};
  std::optional<Leader> leader_;  // Set from the start of phase 1 until the node steps down.
};

}  // namespace

std::unique_ptr<Replica> Replica::New(ReplicaOptions options, RecoveredState recovered) {
  return std::make_unique<ReplicaImpl>(std::move(options), std::move(recovered));
}

}  // namespace synod::paxos
