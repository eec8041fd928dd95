// The state that a node has while it is the candidate or leader at one ballot. All of it is
// destroyed when the node steps down. Constructor arguments must outlive the objects.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_PAXOS_LEADER_H_
#define SYNOD_SERVICES_PAXOS_LEADER_H_

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "services/paxos/command_queue.h"
#include "services/paxos/proposer.h"
#include "services/paxos/read_index.h"
#include "services/paxos/replicated_log.h"

namespace synod::paxos {

// Tracks what the other members have reported to the leader, and when.
class ProgressTracker {
 public:
  struct Peer {  // See HeartbeatReply.
    uint64_t last_contact_tick = 0;
    uint64_t incarnation = 0;
    Slot chosen_through;
    Slot durable_applied;
    Slot durable_chosen;
    bool is_log_intact = false;  // The peer's log has no lost votes.
    uint64_t sync_ticks = 0;
    uint32_t leader_priority = kDefaultLeaderPriority;
    bool is_fit_to_lead = false;

    bool is_arbiter() const { return leader_priority == 0; }
  };

  ProgressTracker(const ReplicaOptions* options, const ReplicatedLog* log)
      : options_(*options), log_(*log) {}

  void Tick();
  void RecordContact(NodeId peer) { peers_[peer].last_contact_tick = now_; }
  void OnHeartbeatReply(NodeId from, const HeartbeatReply& reply);
  void OnCatchUpNotice(NodeId from, const CatchUpNotice& notice) {
    notices_[from] = {notice, now_};
  }
  // Returns the last notice of `member`, or CatchUpNotice() if there is no recent one.
  CatchUpNotice NoticeOf(NodeId member) const;

  uint64_t now() const { return now_; }                           // In ticks since the election.
  const std::map<NodeId, Peer>& peers() const { return peers_; }  // Only those that have replied.
  std::vector<MemberProgress> Report() const;                     // See Replica::progress().

  // Returns true if the last contact, or else the election, was at most an election timeout ago.
  bool IsResponsive(NodeId member) const;
  int TicksSinceQuorumContact() const;
  // Returns how long a sync takes on the fastest quorum that excludes this node, or nullopt if the
  // responsive voters form no such quorum.
  std::optional<uint64_t> SyncTicksOfOtherVoters() const;
  // Returns the highest slot that is known to be durably applied on every member.
  Slot MinDurableApplied() const;
  // Returns true if a quorum of the latest configuration has a durable watermark of `slot` or more.
  bool IsDurablyChosen(Slot slot) const;
  // Returns true if the responsive members without lost votes could elect a leader.
  bool HasQuorumOfIntactLogs() const;

 private:
  Peer Get(NodeId member) const;  // Returns Peer() for a member that has not replied.
  uint64_t TicksSinceContact(NodeId member) const;

  const ReplicaOptions& options_;
  const ReplicatedLog& log_;
  uint64_t now_ = 0;
  std::map<NodeId, Peer> peers_;
  std::map<NodeId, std::pair<CatchUpNotice, uint64_t>> notices_;  // With the tick of arrival.
  std::deque<Slot> recent_watermarks_;  // One per tick of the last election timeout.
};

// Decides when and to whom the leader transfers its leadership. As in Ongaro 2014, section 3.10,
// the leader stops accepting commands and brings its successor up to date. In addition, the
// followers must first stop forwarding commands. Safety does not depend on this class.
class LeadershipTransfer {
 public:
  LeadershipTransfer(const ReplicaOptions* options, const ReplicatedLog* log,
                     const ProgressTracker* progress)
      : options_(*options), log_(*log), progress_(*progress) {}

  // These methods return the voter that should take over now, or NodeId() if there is none. The
  // first must be called on each tick. The second must be called with the duration of each sync.
  NodeId SuccessorIfNotVoter();
  NodeId SuccessorIfLogIsSlow(uint64_t own_ticks, int doublings);

  // Blocks new commands for one election timeout. The transfer is "draining" until FinishDraining()
  // returns the successor, to which the caller then sends TakeOver.
  void Start(NodeId successor);
  NodeId FinishDraining() { return std::exchange(successor_, NodeId()); }
  void ExtendByOneTick() { ++deadline_; }
  void OnForwardingPaused(NodeId member) { paused_forwarders_.Add(member); }

  bool blocks_commands() const { return progress_.now() < deadline_; }
  bool is_draining() const { return static_cast<bool>(successor_); }
  // `is_idle` is true if the leader has no queued or in-flight commands.
  bool MayFinishDraining(bool is_idle) const;

 private:
  bool IsEligible(NodeId peer) const;
  uint64_t timeout_ticks() const { return static_cast<uint64_t>(options_.election_ticks); }

  const ReplicaOptions& options_;
  const ReplicatedLog& log_;
  const ProgressTracker& progress_;
  uint64_t deadline_ = 0;  // 0 before the first transfer.
  NodeId successor_;
  Tally paused_forwarders_;
  // The target of a failed transfer may be down, so all other voters are tried before it is
  // retried.
  std::set<NodeId> attempted_successors_;
  int slow_sync_count_ = 0;       // Consecutive syncs much slower than the other voters' syncs.
  uint64_t slow_since_tick_ = 0;  // Tick at which the first of these syncs finished.
};

// Drives the proposer: sends Prepares, proposes the queued commands, sends heartbeats and confirms
// reads. The caller passes on only the replies and Forward messages that carry ballot().
class Leader {
 public:
  // `boot_id` is the random ID of this run of the process.
  Leader(Ballot ballot, uint64_t boot_id, const ReplicaOptions* options,
         const Incarnations* incarnations, ReplicatedLog* log, CommandQueue* queue,
         ReadRequests* local_reads, Outbox* outbox);
  Leader(const Leader&) = delete;
  Leader& operator=(const Leader&) = delete;

  Ballot ballot() const { return proposer_.ballot(); }
  bool is_elected() const { return proposer_.is_leader(); }

  // Sends a Prepare to the other voters whose promises are still needed.
  void SendPrepare();
  // Returns true if the promise, which arrived at tick `now`, has just elected this node.
  bool OnPromise(NodeId from, const Promise& promise, uint64_t now);
  // Must follow each ReplicatedLog::CollectChosenValues(), because the history may no longer
  // contain the configurations of the chosen slots.
  void DiscardChosenSlots() { proposer_.DiscardThrough(log_.watermark()); }
  void OnConfigurationChanged();
  const Proposer& proposer() const { return proposer_; }

  // The remaining methods require is_elected().

  // These two methods return false if the leader must step down.
  [[nodiscard]] bool Tick();
  [[nodiscard]] bool OnForward(NodeId from, Forward& forward);
  // Returns the chosen value if this vote completes the slot's quorum.
  std::optional<ChosenValue> OnAccepted(NodeId from, Slot slot);
  void OnHeartbeatReply(NodeId from, const HeartbeatReply& reply);
  void OnCatchUpNotice(NodeId from, const CatchUpNotice& notice) {
    progress_.OnCatchUpNotice(from, notice);
  }
  void OnReadRequest(NodeId from, const ReadRequest& request);
  void OnWatermarkAdvanced();
  // Queues a read of `local_reads` for the next round. Returns false if the queue is full.
  bool AddLocalRead(uint64_t wire_id) { return read_rounds_.Add({options_.self, wire_id}); }

  // Both methods return true if they start a transfer. The second must be called after each sync.
  bool TransferTo(NodeId successor);
  bool TransferIfLogIsSlow(int doublings);  // See LeaderPlacement::SlowLogDoublings().

  // Proposals and read rounds are deferred until Flush(), so that they can be batched.
  bool NeedsFlush() const;
  void Flush();

  // See proposer.h for the barrier and recovery, and ReplicaStatus::sealed_slot for sealing.
  bool is_serving() const { return log_.watermark() >= proposer_.barrier(); }
  bool IsRecoveryComplete() const { return proposer_.IsRecoveryComplete(log_.watermark()); }
  bool is_sealed() const { return seal_ == Seal::kSealed; }
  bool accepts_commands() const { return !transfer_.blocks_commands(); }
  const ProgressTracker& progress() const { return progress_; }

 private:
  enum class Seal { kPending, kNeedsNoOp, kSealed };  // The state of the latest configuration.

  bool IsLogStalled() const;
  bool IsStuck();
  bool LacksPromises() const;
  uint64_t TimeoutForSyncs(int normal_ticks) const;
  void MaybeSealConfiguration();
  Accept Repropose();
  bool MayProposeBatch() const;
  bool MustProposeNoOp() const;
  bool MayChangeConfiguration() const;
  Value TakeNextValue();
  bool ShouldSendTakeOver() const;
  bool MustAnnounceWatermark() const;
  Heartbeat MakeHeartbeat(uint64_t read_round) const;
  void BroadcastHeartbeat(uint64_t read_round);
  bool ShouldStartReadRound() const;
  void StartReadRound();
  void ConfirmRead(NodeId voter, uint64_t round);

  const uint64_t boot_id_;
  const ReplicaOptions& options_;
  const Incarnations& incarnations_;
  ReplicatedLog& log_;
  CommandQueue& queue_;
  ReadRequests& local_reads_;
  Outbox& outbox_;

  Proposer proposer_;
  ReadRounds read_rounds_{options_.max_pending_reads};
  ProgressTracker progress_{&options_, &log_};
  LeadershipTransfer transfer_{&options_, &log_, &progress_};
  uint64_t now_ = 0;  // The replica's tick count.
  // Sequence number of the last Forward message from each (node, boot ID).
  std::map<std::pair<NodeId, uint64_t>, uint64_t> last_forward_numbers_;
  bool has_served_ = false;
  std::optional<Value> incarnations_proposal_;  // Proposed before any other new value.
  Seal seal_ = Seal::kPending;
  Slot announced_watermark_;  // Last watermark broadcast to the members.
  Slot prepare_watermark_;    // Watermark sent in the last Prepare.
  Slot observed_watermark_;   // Watermark as of `watermark_change_tick_`.
  uint64_t watermark_change_tick_ = 0;
};

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_LEADER_H_
