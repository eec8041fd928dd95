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

// A promise not to accept any proposal below `ballot` (phase 1b). A candidate persists its own
// promise before sending Prepare, so that a ballot is never reused after a restart.
struct PromiseRecord {
  Ballot ballot;
};

// A vote for `value` at `ballot` (phase 2b), which implies a promise of that ballot.
// `chosen_through` is the slot through which this node knew all chosen values when it voted. It is
// only a hint for recovery and may be out of date.
struct AcceptedRecord {
  Slot slot;
  Ballot ballot;
  Value value;
  Slot chosen_through;
};

// A chosen value learned from a peer. It replaces any value accepted in the slot. The record is
// written only when the chosen values of all earlier slots are known. It therefore proves that the
// logged values of all slots through `slot` are chosen.
struct LearnedRecord {
  Slot slot;
  Value value;
};

// The known incarnations (random log IDs, see incarnations.h) of the other voters. A node persists
// them before acknowledging them, even if it may not vote yet.
struct PeerIncarnationsRecord {
  std::map<NodeId, uint64_t> incarnations;
};

// Records that the node may vote with this log (see incarnations.h). `incarnations` holds the known
// incarnations of the other voters. A voter that later presents a different incarnation has lost
// its log.
struct MayVoteRecord {
  std::map<NodeId, uint64_t> incarnations;
};

// Records that the votes that were lost to log corruption no longer matter. Clears
// RecoveredState::lost_through.
struct RepairedRecord {};

using Record = std::variant<PromiseRecord, AcceptedRecord, LearnedRecord, PeerIncarnationsRecord,
                            MayVoteRecord, RepairedRecord>;

// The state of a replica, as recovered from its log.
struct RecoveredState {
  Ballot promised;

  // Highest slot durably applied to the storage engine at startup.
  Slot applied;

  // The log has discarded its votes through this slot because all of these slots are chosen. If the
  // storage engine's state was lost, this slot is higher than `applied`, and the node needs a
  // snapshot.
  Slot votes_discarded_through;

  // Values above `applied` that are known to be chosen, in slot order. Corruption may leave gaps,
  // which must be filled with values fetched from peers.
  std::vector<ChosenValue> chosen;

  // The highest-ballot vote in each remaining slot above `applied`, in slot order.
  std::vector<AcceptedValue> accepted;

  // Votes lost to log corruption (see message.h).
  std::vector<UnknownVote> lost_votes;
  Ballot lost_through;

  // See incarnations.h.
  uint64_t incarnation = 0;
  bool may_vote = false;
  std::map<NodeId, uint64_t> incarnations;

  // The configuration history as of `applied`. It is empty for a joining node that has no state
  // yet. In that case, `contacts` lists the members from which the node can request a snapshot.
  ConfigurationHistory configurations;
  std::vector<NodeId> contacts;
};

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_RECORD_H_
