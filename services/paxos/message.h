// The messages exchanged between replicas, with one plain struct per message type.
//
// Messages may be lost, duplicated, delayed or reordered arbitrarily. The chosen watermark
// (`chosen_through`) is always the end of the sender's contiguous prefix of chosen slots.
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

// An accepted value and the highest ballot at which the acceptor accepted it.
struct AcceptedValue {
  Slot slot;
  Ballot ballot;
  Value value;
};

struct ChosenValue {
  Slot slot;
  Value value;
};

// A slot in which an acceptor has lost votes with ballots up to `bound`. If `bound` is Ballot(), no
// vote was lost, but the acceptor no longer knows whether its accepted value is the chosen one.
struct UnknownVote {
  Slot slot;
  Ballot bound;
};

// Checks whether the receiver would support an election at this ballot. It changes no acceptor
// state. A candidate sends it before Prepare so that a node that cannot win does not disrupt the
// cluster.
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

// Phase 1a, once for all slots above the sender's chosen watermark (Paxos Made Simple, section 3).
struct Prepare {
  Ballot ballot;
  Slot chosen_through;
};

// A range of slots for which a promise is incomplete. The sender may have unreported votes in these
// slots, with ballots up to `bound`.
struct WithheldVotes {
  Slot first;
  Slot last;
  Ballot bound;
};

// Phase 1b. `accepted` holds the acceptor's votes in the slots above both its own watermark and the
// watermark in the Prepare, in slot order. The candidate already knows or will learn the chosen
// values of the lower slots.
//
// All omissions are declared, so that a missing vote is never mistaken for "never accepted"
// (Alagappan et al. 2018, section 3.4). There are three kinds:
//   - Votes lost to log corruption.
//   - Votes that do not fit in the message. A repeated Prepare retrieves them.
//   - Slots above a gap in which the sender knows the chosen value but has no vote. Their bound is
//     Ballot::Max(). The sender serves these values through catch-up once the gap is closed.
struct Promise {
  Ballot ballot;
  Slot chosen_through;
  std::vector<AcceptedValue> accepted;
  Slot reported_above = {};  // The higher of the two watermarks. Never below chosen_through.
  std::vector<WithheldVotes> withheld = {};  // Sorted and disjoint.
  Ballot lost_through = {};  // Any slot may be missing votes with ballots up to this one.
};

// The response to a Prepare, Accept or Heartbeat whose ballot is below the promised ballot. This is
// an optimization and is not required for safety (Paxos Made Simple, section 2.5).
struct Reject {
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

// Signals that the leader is alive. It also announces the watermark when there is no Accept to
// carry it, and starts read confirmation rounds (see read_index.h).
struct Heartbeat {
  Ballot ballot;
  Slot chosen_through;
  uint64_t read_round = 0;  // 0 if the heartbeat only carries the watermark and needs no reply.
  Slot truncated_through;   // No member needs the log entries through this slot anymore.
  bool serves = false;      // Recovery is complete (Proposer::IsRecoveryComplete).
  // Slot of the latest configuration if it is sealed, that is, if it no longer depends on any
  // removed member. Otherwise Slot().
  Slot sealed = {};
  // True during a leadership transfer. Followers should hold new commands for the next leader.
  bool transferring = false;
};

struct HeartbeatReply {
  Ballot ballot;
  uint64_t read_round = 0;  // Copied from the heartbeat.
  Slot chosen_through;
  Slot durable_applied;      // Highest slot durably applied to the storage engine.
  uint64_t incarnation = 0;  // Incarnation of the sender's log (see incarnations.h).
  // The chosen watermark that the sender would recover after a crash.
  Slot durable_chosen = {};
  // Same as in Promise. Lost votes remain relevant until a leader with a higher ballot has shown
  // that they are not needed.
  Ballot lost_through = {};
  // Echoes Heartbeat::transferring. If true, the sender has stopped forwarding to this leader.
  bool holds_commands = false;
};

// Sent by a follower to request a slot at which a read is linearizable.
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
// leader at exactly this ballot and `number` is higher than any it has seen with this boot ID. A
// duplicate is therefore never proposed twice, and an out-of-order message is treated as lost.
struct Forward {
  Ballot ballot;
  uint64_t boot_id = 0;  // Random ID of the sender's process.
  uint64_t number = 0;   // Starts at 1 and increases for each boot ID.
  std::vector<Command> commands;
};

// Reports the commands of a Forward that an overloaded leader dropped and will never propose. The
// leader still records Forward::number, so it ignores any duplicate of that Forward, and no other
// Forward contains the commands. The receiver can therefore report a definite failure to its
// clients.
struct Rejection {
  std::vector<uint64_t> sequences;  // CommandId::sequence of each rejected command.
};

// Requests the chosen values starting at `first_slot`. The response is a Learned message with as
// many values as fit, or a SnapshotOffer if the log no longer has them. A sender that has no state
// passes Slot() to request a SnapshotOffer.
struct LearnRequest {
  Slot first_slot;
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

// Exchanges log incarnations, which determine whether a log may vote (see incarnations.h).
struct Greeting {
  uint64_t incarnation = 0;       // Incarnation of the sender's log.
  bool may_vote = false;          // Whether the sender's log may vote.
  uint64_t your_incarnation = 0;  // Receiver's incarnation as persisted by the sender, or 0.
  bool response_wanted = false;
};

using MessageBody =
    std::variant<PreVote, PreVoteReply, Prepare, Promise, Reject, Accept, Accepted, Heartbeat,
                 HeartbeatReply, ReadRequest, ReadReply, Forward, Rejection, LearnRequest, Learned,
                 SnapshotOffer, TakeOver, Greeting>;

struct Message {
  NodeId from;
  NodeId to;
  MessageBody body;
};

// Returns the in-memory size of `message` in bytes, including its values. The encoded size is at
// most slightly larger.
size_t SizeOf(const Message& message);

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_MESSAGE_H_
