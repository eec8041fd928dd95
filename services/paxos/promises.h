// The promises collected in phase 1, and the constraints that they impose on each slot. Implements
// P2c (Paxos Made Simple, section 2.2) for all slots at once (section 3).
//
// A promise may omit votes that were lost to log corruption. It also omits ("withholds") votes that
// do not fit in the message (see Promise in message.h). A promise is "complete" for a slot if it
// omits no relevant vote in that slot. Only complete promises count toward the slot's quorum. An
// omitted vote stops being relevant once some node reports a vote in that slot with the same or a
// higher ballot. The reported vote either has the same value as the omitted one or takes precedence
// over it. This follows Alagappan et al. 2018, section 3.4, where an unreadable entry is discarded
// only if a majority of nodes report that they never had it.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_PAXOS_PROMISES_H_
#define SYNOD_SERVICES_PAXOS_PROMISES_H_

#include <map>
#include <optional>
#include <vector>

#include "common/base/ids.h"
#include "services/paxos/ballot.h"
#include "services/paxos/configuration.h"
#include "services/paxos/message.h"

namespace synod::paxos {

class Promises {
 public:
  // Adds a promise. Replaces any earlier promise from the same node, but keeps the votes that the
  // earlier promise reported.
  void Add(NodeId from, const Promise& promise);

  const Tally& promised_by() const { return promised_by_; }

  // Returns the highest Promise::chosen_through received so far. If this node lacks any values up
  // to that slot, it must fetch them from a peer (see catch_up.h).
  Slot max_chosen_through() const { return max_chosen_through_; }

  // Returns true if the promise from `node` may have omitted votes in `slot`.
  bool HasUnreportedVotes(NodeId node, Slot slot) const {
    return lost_through_.contains(node) || WithheldBound(node, slot).has_value();
  }

  // Returns the highest slot above max_chosen_through() that has a reported or withheld vote, or
  // Slot() if there is none. Votes lost in unknown slots (Promise::lost_through) are not
  // considered.
  Slot last_voted_slot() const;

  // Returns true if a quorum of `configuration` has sent promises that are complete for `slot`.
  // Precondition: slot > max_chosen_through().
  bool HasQuorumOfCompletePromises(const Configuration& configuration, Slot slot) const;

  // Returns true if none of the promises reports withheld or lost votes.
  bool AreAllComplete() const { return withheld_.empty() && lost_through_.empty(); }

  // Returns the value of the highest-ballot vote in `slot`, or null if no vote was reported.
  const Value* ValueToPropose(Slot slot) const;
  // Returns the ballot of that vote, or Ballot() if no vote was reported.
  Ballot HighestVote(Slot slot) const;

  // Discards the state of all slots up to and including `slot`. Those slots must not be queried
  // afterward.
  void DiscardThrough(Slot slot);

 private:
  std::optional<Ballot> WithheldBound(NodeId node, Slot slot) const;  // See WithheldVotes::bound.

  Tally promised_by_;  // The nodes that have sent a promise.
  Slot max_chosen_through_;
  std::map<Slot, AcceptedValue> highest_votes_;            // Highest-ballot vote in each slot.
  std::map<NodeId, std::vector<WithheldVotes>> withheld_;  // The vectors are never empty.
  std::map<NodeId, Ballot> lost_through_;  // Promise::lost_through of each node that reported it.
};

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_PROMISES_H_
