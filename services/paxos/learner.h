// The Paxos learner, which tracks chosen values and delivers them in slot order without gaps.
//
// Invariant: chosen_through() never decreases, and no slot is delivered more than once.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_PAXOS_LEARNER_H_
#define SYNOD_SERVICES_PAXOS_LEARNER_H_

#include <map>
#include <vector>

#include "common/base/ids.h"
#include "services/paxos/acceptor.h"
#include "services/paxos/ballot.h"
#include "services/paxos/message.h"
#include "services/paxos/value.h"

namespace synod::paxos {

class Learner {
 public:
  explicit Learner(Slot chosen_through) : chosen_through_(chosen_through) {}

  // Records that `value` is chosen in `slot`. Slots may arrive out of order or more than once. A
  // value is buffered while an earlier slot is missing. The learner does not limit the number of
  // buffered values. It relies on the proposer's limit on in-flight slots.
  void Choose(Slot slot, Value value);

  // Called when the leader of `ballot` announces that all slots up to `watermark` are chosen. If
  // this node accepted a value for such a slot at exactly that ballot, that value is the chosen
  // one. This is because a leader proposes only one value per slot at its ballot, and must
  // repropose any value that was chosen at a lower ballot (Paxos Made Simple, section 2.2, P2b). It
  // steps down before its watermark passes a proposal that a higher ballot may have overruled. A
  // value accepted at another ballot might differ from the chosen one, so that slot's value must be
  // fetched from a peer (see catch_up.h).
  void OnWatermark(Slot watermark, const Ballot& ballot, const Acceptor& acceptor);

  // Returns the newly chosen values, which are contiguous with those returned earlier.
  std::vector<ChosenValue> TakeChosen();

  // Advances chosen_through() to `slot` after a snapshot has been installed. Values at or below
  // `slot` are no longer delivered. Does nothing if `slot` is at or below chosen_through().
  void JumpTo(Slot slot);

  // Returns the chosen values that are buffered because an earlier slot is missing.
  const std::map<Slot, Value>& buffered_values() const { return buffered_values_; }

  Slot chosen_through() const { return chosen_through_; }

 private:
  void Advance(Slot slot, Value value);
  void AdvanceOverBufferedValues();

  Slot chosen_through_;
  std::map<Slot, Value> buffered_values_;
  std::vector<ChosenValue> newly_chosen_;
};

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_LEARNER_H_
