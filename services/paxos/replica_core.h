// The implementation of Replica. It dispatches inputs to the Paxos roles and acts on the results.
// Inputs and outputs are handled in replica_core.cc, messages in replica_messages.cc, failed and
// slow leaders in replica_failover.cc, and membership changes and snapshots in
// replica_membership.cc. These files use two terms from docs/protocol.md. A node's "watermark" is
// the highest slot N such that the node knows the chosen value of every slot up to N. A
// configuration change is "sealed" once the cluster no longer needs the removed members.
#ifndef SYNOD_SERVICES_PAXOS_REPLICA_CORE_H_
#define SYNOD_SERVICES_PAXOS_REPLICA_CORE_H_

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "services/paxos/acceptor.h"
#include "services/paxos/catch_up.h"
#include "services/paxos/command_queue.h"
#include "services/paxos/configuration.h"
#include "services/paxos/election.h"
#include "services/paxos/incarnations.h"
#include "services/paxos/learner.h"
#include "services/paxos/outbox.h"
#include "services/paxos/proposer.h"
#include "services/paxos/read_index.h"
#include "services/paxos/replica.h"

namespace synod::paxos {

class Replica::Core final : public Replica {
 public:
  Core(ReplicaOptions options, RecoveredState recovered);

  void Step(Message message) override;
  void Tick() override;
  void OnPeerDown(NodeId peer) override;
  Admission Propose(Command command) override;
  void SetRejectCommands(bool reject) override { reject_commands_ = reject; }
  Admission Read(uint64_t read_id) override;
  void CancelReads() override { pending_reads_.Clear(); }
  void TransferLeadership(NodeId to) override;
  void OnSnapshotInstalled(Slot slot, ConfigurationHistory configurations) override;
  void OnSnapshotFetchFailed() override { is_fetching_snapshot_ = false; }
  void OnPersisted(PersistToken token) override;
  void OnApplied(Slot durable_slot) override;
  bool HasReady() const override;
  Ready TakeReady() override;
  ReplicaStatus status() const override;
  std::vector<MemberProgress> progress() const override;
  Slot truncated_through() const override { return truncated_through_; }

 private:
  // State of a candidate or leader. Destroyed when the node steps down.
  struct Leadership {
    Leadership(const ConfigurationHistory* configurations, Ballot ballot,
               const ReplicaOptions& options)
        : proposer(configurations, ballot, options.window, options.window_bytes),
          reads(options.max_pending_reads) {}

    // The state that a peer has reported at this ballot.
    struct Peer {
      uint64_t last_contact_tick = 0;
      uint64_t incarnation = 0;
      Slot chosen_through;
      std::optional<Slot> durable_applied;  // The peer's durable_applied_.
      Slot durable_chosen;                  // The peer's durable_chosen_.
      bool is_log_intact = false;           // The peer's log has no lost votes.
      uint64_t sync_ticks = 0;              // See HeartbeatReply::sync_ticks.
    };

    Proposer proposer;
    ReadRounds reads;
    uint64_t elected_at_tick = 0;
    std::map<NodeId, Peer> peers;
    // Sequence number of the last Forward message from each (node, boot ID).
    std::map<std::pair<NodeId, uint64_t>, uint64_t> last_forward_numbers;
    uint64_t transfer_deadline = 0;              // A transfer blocks new commands until this tick.
    NodeId successor;                            // Transfer target, until TakeOver is sent.
    Tally paused_forwarders;                     // Members that have paused command forwarding.
    std::set<NodeId> attempted_successors;       // Transfer targets already tried.
    bool incarnations_proposed = false;          // See MaybeProposeIncarnations().
    std::optional<Value> incarnations_proposal;  // Proposed before any other new value.
    bool sealed = false;                         // The latest configuration is sealed.
    bool needs_no_op_to_seal = false;            // See MaybeSealConfiguration().
    Slot announced_watermark;                    // Last watermark broadcast to the members.
    Slot prepare_watermark;                      // Watermark sent in the last Prepare.
    Slot watermark;                              // Local watermark as of watermark_change_tick.
    uint64_t watermark_change_tick = 0;
    int slow_sync_count = 0;       // Consecutive syncs much slower than the other voters' syncs.
    uint64_t slow_since_tick = 0;  // Tick at which the first of these syncs finished.
  };

  void On(NodeId from, const PreVote& pre_vote);
  void On(NodeId from, const PreVoteReply& reply);
  void On(NodeId from, const Prepare& prepare);
  void On(NodeId from, const Promise& promise);
  void On(NodeId from, const BallotRejected& reject);
  void On(NodeId from, const Accept& accept);
  void On(NodeId from, const Accepted& accepted);
  void On(NodeId from, const Heartbeat& heartbeat);
  void On(NodeId from, const HeartbeatReply& reply);
  void On(NodeId from, const ReadRequest& request);
  void On(NodeId from, const ReadReply& reply);
  void On(NodeId from, Forward& forward);
  void On(NodeId from, const CommandsRejected& rejection);
  void On(NodeId from, const LearnRequest& request);
  void On(NodeId from, const Learned& learned);
  void On(NodeId from, const SnapshotOffer& offer);
  void On(NodeId from, const TakeOver& take_over);
  void On(NodeId from, const Greeting& greeting);

  // Returns true if the sender does not own the ballot in `message`.
  template <class ProposerMessage>
  static bool HasWrongSender(NodeId from, const ProposerMessage& message) {
    return message.ballot.node != from;
  }

  // Returns the candidate or leader state if it belongs to `ballot`, or null otherwise.
  Leadership* LeadershipFor(const Ballot& ballot);
  bool is_leader() const { return leadership_ && leadership_->proposer.is_leader(); }
  bool is_serving() const;  // True if this node is a leader that is ready to serve requests.
  bool ShouldStartReadRound() const;
  bool AcceptsCommands() const;

  // Returns true if this node is allowed to vote (see incarnations.h).
  bool may_vote() const { return incarnations_.may_vote(); }
  bool MayLead() const;  // True if this node is eligible to start an election.
  // Returns the highest slot in which this node no longer votes. Every slot up to that one is known
  // to be chosen or has been truncated from the log.
  Slot voting_closed_through() const {
    return std::max(learner_.chosen_through(), votes_discarded_through_);
  }

  void StartPreVote();
  void StartPrepare();
  void SendPrepare();
  void MaybeRequestMoreVotes();
  void OnElected();
  void MaybeRaiseBallot();  // Moves to a higher ballot if a member's log has lost votes.
  void StepDown();
  void FollowLeader(const Ballot& ballot, Slot watermark);
  void OnWatermarkAdvanced();
  void MaybeRequestCatchUp();
  Leadership::Peer& RecordContact(NodeId peer);
  uint64_t LastContactTick(NodeId member) const;
  void StartReadRound();
  void ConfirmRead(NodeId voter, uint64_t round);

  // Failed and slow leaders.
  void TickFollower();        // Also used for a candidate.
  bool IsLogDelayed() const;  // True if this node could not make a promise durable in time.
  // Returns how long a sync takes on the fastest quorum that excludes this node, or nullopt if the
  // responsive voters form no such quorum.
  std::optional<uint64_t> SyncTicksOfOtherVoters() const;
  // Returns how long the leader waits for a step that involves log syncs. The result is
  // `normal_ticks` unless the disks of the cluster are slow.
  uint64_t TimeoutForSyncs(int normal_ticks) const;
  void TransferLeadershipIfLogIsSlow();
  NodeId ChooseFastestSuccessor() const;  // Returns NodeId() if no voter is suitable.
  bool IsResponsive(const Leadership::Peer& peer) const {
    return now_ - peer.last_contact_tick <= static_cast<uint64_t>(options_.election_ticks);
  }

  // Membership.
  void CollectChosenValues();
  void OnConfigurationChanged();
  void MaybeEnableVoting();
  void MaybeSendGreetings();  // Greetings exchange incarnations (log IDs; see incarnations.h).
  void MaybeMarkRepaired();   // The log is repaired once its lost votes no longer matter.
  void TransferLeadershipIfNotVoter();
  bool ShouldSendTakeOver() const;  // TakeOver tells the transfer target to start an election.
  void MaybeProposeIncarnations();
  void MaybeSealConfiguration();

  void TickLeader();
  bool IsStuck();  // True if the leader cannot make progress without a new phase 1.
  int TicksSinceQuorumContact() const;
  void UpdateTruncationPoint();

  bool MayProposeBatch() const;
  bool MustProposeNoOp() const;
  bool MayChangeConfiguration() const;
  bool MustAnnounceWatermark() const;
  void ProposeAll();
  void ForwardAll();
  void Broadcast(const Accept& accept);
  Heartbeat MakeHeartbeat(uint64_t read_round) const;
  void BroadcastHeartbeat(uint64_t read_round);
  void ResendReadRequests();
  void SendReadRequest(uint64_t wire_id);  // `wire_id` identifies the read in messages.

  // Queues the log record for `slot` and remembers the record's PersistToken. `watermark_hint` is
  // the watermark that can be recovered from the record after a crash.
  void PersistSlotRecord(Slot slot, Slot watermark_hint, Record record) {
    persist_tokens_[slot] = outbox_.Persist(std::move(record));
    watermark_hints_.push_back({persist_tokens_[slot], watermark_hint});
  }
  // A chosen value may be applied once its log record is durable.
  bool HasValuesToApply() const;
  std::vector<ChosenValue> TakeValuesToApply();

  template <class Body>
  void SendToOthers(const Body& body) {
    for (const NodeId member : other_members_) outbox_.Send(member, body);
  }

  const ReplicaOptions options_;
  uint64_t now_ = 0;  // In ticks.

  ConfigurationHistory history_;       // Up to date through the learner's watermark.
  std::vector<NodeId> other_members_;  // Members of all configurations in history_, except self.
  std::vector<NodeId> contacts_;       // Snapshot sources while history_ is empty.
  size_t next_contact_index_ = 0;
  Incarnations incarnations_;
  Acceptor acceptor_;
  Slot votes_discarded_through_;  // Votes up to this slot may no longer be in the log.
  // Log corruption may have destroyed some votes. They no longer matter once the local watermark
  // reaches this slot.
  std::optional<Slot> repaired_at_slot_;
  Learner learner_;
  CatchUp catch_up_;
  Election election_;
  Outbox outbox_;
  CommandQueue queue_;
  bool reject_commands_ = false;
  Ballot transferring_ballot_;  // Ballot of the leader, if it is transferring leadership.
  ReadRequests pending_reads_;
  std::optional<Leadership> leadership_;
  uint64_t slow_log_transfers_ = 0;

  // The applied state must never become durable ahead of the log. Otherwise, after a crash, the log
  // could hold a stale value for an applied slot, and this node could send that value to a peer
  // that is catching up. A value is therefore delivered to the state machine only after its record
  // is durable.
  std::map<Slot, PersistToken> persist_tokens_;  // One per undelivered value.
  std::deque<ChosenValue> undelivered_values_;   // Undelivered values, in slot order.

  uint64_t boot_id_;             // Random ID of this run of the process.
  uint64_t forward_number_ = 0;  // Sequence number of the last Forward message sent.
  bool is_fetching_snapshot_ = false;
  Slot durable_applied_;  // Highest applied slot whose effects survive a crash.
  // The watermark that this node would recover after a crash. `watermark_hints_` holds a watermark
  // for each pending log record. When a record becomes durable, `durable_chosen_` advances to that
  // watermark.
  Slot durable_chosen_;
  std::deque<std::pair<PersistToken, Slot>> watermark_hints_;
  Slot sealed_slot_;  // Slot of the latest configuration that a leader reported as sealed.
  Slot truncated_through_;
};

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_REPLICA_CORE_H_
