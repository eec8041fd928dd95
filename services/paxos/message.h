// The messages exchanged between replicas, with one plain struct per message type.
//
// Messages may be lost, duplicated, delayed or reordered arbitrarily. In every message,
// `chosen_through` is the sender's chosen watermark: the sender knows the chosen value of every
// slot up to and including the watermark. "To vote for" a proposal means to accept it.
#ifndef SYNOD_SERVICES_PAXOS_MESSAGE_H_
#define SYNOD_SERVICES_PAXOS_MESSAGE_H_

#include <cstddef>
#include <cstdint>
#include <variant>
#include <vector>

#include "common/base/ids.h"
#include "services/paxos/ballot.h"
#include "services/paxos/value.h"

namespace synod::paxos {

// A vote: an accepted value and the highest ballot at which the acceptor accepted it.
struct AcceptedValue {
  Slot slot;
  Ballot ballot;
  Value value;
};

struct ChosenValue {
  Slot slot;
  Value value;
};

// Reports that log corruption destroyed some of an acceptor's records for a slot. `bound` is an
// upper bound on the ballots of the destroyed votes. A default-constructed `bound` means that the
// votes are intact, and that the only thing lost is the record of whether the accepted value was
// chosen.
struct UnknownVote {
  Slot slot;
  Ballot bound;
};

// Asks whether the receiver would support an election at this ballot, without changing the
// receiver's acceptor state. A candidate sends PreVote before Prepare to avoid disrupting the
// cluster with an election that it cannot win.
struct PreVote {
  Ballot ballot;
  Slot chosen_through;
};

struct PreVoteReply {
  Ballot ballot;  // Copied from the PreVote.
  bool granted = false;
  Ballot promised;      // Lets the candidate pick a higher round.
  Slot chosen_through;  // Lets the candidate catch up first.
};

// Phase 1a. One Prepare covers all slots above the sender's chosen watermark (Paxos Made Simple,
// section 3).
struct Prepare {
  Ballot ballot;
  Slot chosen_through;
};

// A range of slots whose votes the sender leaves out of its promise (see Promise for the reasons).
// The sender may have unreported votes in these slots, with ballots up to `bound`.
struct WithheldVotes {
  Slot first;
  Slot last;
  Ballot bound;
};

// Phase 1b. `accepted` holds the acceptor's votes in slot order. It covers only the slots that are
// above both the acceptor's watermark and the watermark in the Prepare. The lower slots are already
// chosen, and the candidate learns any of their values that it lacks.
//
// A promise must declare every vote that it omits, so that the candidate never concludes that the
// acceptor did not vote (Alagappan et al. 2018, section 3.4). There are three kinds of omission:
//   - Votes lost to log corruption.
//   - Votes that do not fit in the message. The candidate requests them with another Prepare.
//   - Chosen values that follow a gap in the sender's log and that the sender learned without
//     voting. Their `bound` is Ballot::Max(). The candidate can fetch these values once the sender
//     has filled the gap.
struct Promise {
  Ballot ballot;
  Slot chosen_through;
  std::vector<AcceptedValue> accepted;
  Slot reported_above = {};  // The higher of the two watermarks. Never below chosen_through.
  std::vector<WithheldVotes> withheld = {};  // Sorted and disjoint.
  Ballot lost_through = {};  // Votes with ballots up to this one may have been lost in any slot.
};

// The response to a Prepare, Accept or Heartbeat whose ballot is below the promised ballot. Sending
// it is an optimization and is not required for safety (Paxos Made Simple, section 2.5).
struct BallotRejected {
  Ballot ballot;    // The rejected ballot.
  Ballot promised;  // The higher ballot that the sender has promised.
};

// Phase 2a.
struct Accept {
  Ballot ballot;
  Slot slot;
  Value value;
  Slot chosen_through;
};

// Phase 2b.
struct Accepted {
  Ballot ballot;
  Slot slot;
};

// Signals that the leader is alive. A heartbeat also announces the watermark if no Accept is being
// sent. For linearizable reads, it asks the followers to confirm that the sender is still the
// leader (see read_index.h).
struct Heartbeat {
  Ballot ballot;
  Slot chosen_through;
  uint64_t read_round = 0;  // 0 if the heartbeat only carries the watermark and needs no reply.
  Slot truncated_through;   // No member still needs the log entries up to this slot.
  bool recovery_complete = false;  // See Proposer::IsRecoveryComplete().
  // The slot in which the latest configuration was chosen, or Slot() if that configuration is not
  // sealed yet. A configuration is sealed once a quorum of its voters has durably recorded that all
  // slots of earlier configurations are chosen. The members that it removed may then shut down.
  Slot sealed_slot = {};
  // True during a leadership transfer. Followers should stop forwarding commands and keep them for
  // the next leader.
  bool transferring = false;
};

// See leader_placement.h. Releases without priorities have this one.
inline constexpr uint32_t kDefaultLeaderPriority = 1;

struct HeartbeatReply {
  Ballot ballot;
  uint64_t read_round = 0;  // Copied from the heartbeat.
  Slot chosen_through;
  Slot durable_applied;      // Highest slot durably applied to the storage engine.
  uint64_t incarnation = 0;  // Incarnation of the sender's log (see incarnations.h).
  // The chosen watermark that the sender would recover after a crash.
  Slot durable_chosen = {};
  // See Promise::lost_through. The sender keeps reporting its lost votes until it has caught up
  // with a leader that completed recovery at a higher ballot.
  Ballot lost_through = {};
  // Echoes Heartbeat::transferring. If true, the sender has stopped forwarding to this leader.
  bool forwarding_paused = false;
  // The duration of the sender's last log sync or the age of its oldest pending sync, whichever is
  // greater.
  uint64_t sync_ticks = 0;
  uint32_t leader_priority = kDefaultLeaderPriority;
  bool is_fit_to_lead = false;  // See Replica::SetFitToLead().
};

// Asks the leader for the slot that the follower must apply before it can serve a linearizable
// read.
struct ReadRequest {
  Ballot ballot;  // Ballot of the sender's current leader.
  uint64_t read_id = 0;
  // True if the sender may vote and has not promised a ballot above `ballot`.
  bool confirms_leader = false;
};

struct ReadReply {
  uint64_t read_id = 0;
  Slot slot;  // The read is linearizable once this slot is applied.
};

// Carries commands from a follower to its leader. The receiver ignores the message unless it is the
// leader at exactly this ballot. It also ignores the message if it has already seen the same or a
// higher `number` with this `boot_id`. A duplicate is therefore never proposed twice, and an
// out-of-order message is treated as lost.
struct Forward {
  Ballot ballot;
  uint64_t boot_id = 0;  // Random ID that changes each time the sender restarts.
  uint64_t number = 0;   // Sequence number, which starts at 1 for each `boot_id`.
  std::vector<Command> commands;
};

// Sent by an overloaded leader to report that it dropped some of the commands in a Forward message.
// These commands will never be proposed, because the leader ignores any duplicate of that Forward
// and the follower never forwards a command twice. The follower can therefore tell its clients that
// the commands definitely failed.
struct CommandsRejected {
  std::vector<uint64_t> sequences;  // CommandId::sequence of each rejected command.
};

// Requests the chosen values starting at `first_slot`. The response is a Learned message with as
// many values as fit, or a SnapshotOffer if the log no longer has them. A node that has no state
// yet sets `first_slot` to Slot() to request a SnapshotOffer.
struct LearnRequest {
  Slot first_slot;
  // If not 0, the request acknowledges the slots below `first_slot`. The peer continues after the
  // values that it has already sent, until about this many bytes are unacknowledged.
  uint64_t window_bytes = 0;
};

struct Learned {
  std::vector<ChosenValue> values;  // Consecutive slots in ascending order.
  Slot chosen_through;
};

// Announces that the sender has a snapshot at this slot or later. The receiver fetches the snapshot
// out of band.
struct SnapshotOffer {
  Slot slot;
};

// Instructs the receiver to start phase 1 immediately, without a pre-vote. Sent by the leader.
struct TakeOver {
  Ballot ballot;  // The current leader's ballot.
};

// Used to exchange incarnations. An incarnation is the random ID of a node's log, and it determines
// whether the node may vote (see incarnations.h).
struct Greeting {
  uint64_t incarnation = 0;           // Incarnation of the sender's log.
  bool may_vote = false;              // Whether the sender may vote.
  uint64_t receiver_incarnation = 0;  // As recorded by the sender, or 0 if unknown.
  bool response_wanted = false;
};

// Sent periodically to all peers by a node that is catching up, and once more when it has caught
// up. A notice expires unless it is repeated. Safety does not depend on notices.
struct CatchUpNotice {
  // Asks the receiver to retain its log from this slot on. Slot() if the sender has caught up.
  Slot first_needed;
  // The sender is too far behind to log new proposals, so they would only occupy its link.
  bool pauses_accepts = false;
};

using MessageBody =
    std::variant<PreVote, PreVoteReply, Prepare, Promise, BallotRejected, Accept, Accepted,
                 Heartbeat, HeartbeatReply, ReadRequest, ReadReply, Forward, CommandsRejected,
                 LearnRequest, Learned, SnapshotOffer, TakeOver, Greeting, CatchUpNotice>;

struct Message {
  NodeId from;
  NodeId to;
  MessageBody body;
};

// Returns the in-memory size of `message` in bytes, including its values. The encoded size may
// exceed this, but only slightly.
size_t SizeOf(const Message& message);

// Returns false if a value in an Accept, Promise or Learned message fails Value::IsIntact().
bool HasIntactValues(const Message& message);

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_MESSAGE_H_
