// The acceptor's persistent state: the log record types and the state recovered from them.
#ifndef SYNOD_SERVICES_PAXOS_RECORD_H_
#define SYNOD_SERVICES_PAXOS_RECORD_H_

#include <cstdint>
#include <map>
#include <variant>
#include <vector>

#include "common/base/ids.h"
#include "services/paxos/ballot.h"
#include "services/paxos/configuration.h"
#include "services/paxos/message.h"
#include "services/paxos/value.h"

namespace synod::paxos {

// A promise not to accept any proposal with a ballot lower than `ballot` (phase 1b). A candidate
// persists its own promise before sending Prepare, so that a ballot is never reused after a
// restart.
struct PromiseRecord {
  Ballot ballot;
};

// A vote for `value` at `ballot` (phase 2b), which also counts as a promise for that ballot. When
// this node voted, it knew the chosen value of every slot up to `chosen_through`. `chosen_through`
// is only a hint for recovery and may be out of date.
struct AcceptedRecord {
  Slot slot;
  Ballot ballot;
  Value value;
  Slot chosen_through;
};

// A chosen value learned from a peer. It replaces any value accepted in the slot. The record is
// written only when the chosen values of all earlier slots are known. The record therefore proves
// that the log holds the chosen values of all slots up to `slot`.
struct LearnedRecord {
  Slot slot;
  Value value;
};

// The known incarnations of the other voters. An incarnation is the random ID of a node's log (see
// incarnations.h). A node persists an incarnation before acknowledging it, even if the node is not
// yet allowed to vote.
struct PeerIncarnationsRecord {
  std::map<NodeId, uint64_t> incarnations;
};

// Indicates that the node is allowed to vote with this log (see incarnations.h). `incarnations`
// holds the known incarnations of the other voters. A voter that later presents a different
// incarnation has lost its log.
struct MayVoteRecord {
  std::map<NodeId, uint64_t> incarnations;
};

// Indicates that any votes lost to log corruption no longer matter. Clears
// RecoveredState::lost_through.
struct RepairedRecord {};

using Record = std::variant<PromiseRecord, AcceptedRecord, LearnedRecord, PeerIncarnationsRecord,
                            MayVoteRecord, RepairedRecord>;

// The state of a replica, as recovered from its log.
struct RecoveredState {
  Ballot promised;

  // Highest slot durably applied to the storage engine at startup.
  Slot applied;

  // All slots up to this one are chosen, and their votes have been removed from the log. If the
  // storage engine's state was lost, this slot is higher than `applied`, and the node needs a
  // snapshot.
  Slot votes_discarded_through;

  // Values above `applied` that are known to be chosen, in slot order. Corruption may leave gaps,
  // which must be filled with values fetched from peers.
  std::vector<ChosenValue> chosen;

  // The highest-ballot vote in each slot above `applied` that is not in `chosen`, in slot order.
  std::vector<AcceptedValue> accepted;

  // Votes lost to log corruption. `lost_votes` lists the votes whose slots are known.
  // `lost_through` is an upper bound on the ballots of the lost votes whose slots are unknown.
  std::vector<UnknownVote> lost_votes;
  Ballot lost_through;

  // See incarnations.h.
  uint64_t incarnation = 0;
  bool may_vote = false;
  std::map<NodeId, uint64_t> incarnations;

  // The configuration history as of `applied`. It is empty for a joining node that has no state
  // yet. In that case, `contacts` lists the members that the node can ask for a snapshot.
  ConfigurationHistory configurations;
  std::vector<NodeId> contacts;
};

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_RECORD_H_
