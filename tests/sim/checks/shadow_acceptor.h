// Tracks the state that an acceptor must preserve across crashes. The simulator keeps a shadow
// acceptor alongside each real acceptor, and reports any message or recovered state that is
// inconsistent with the durable records.
//
// Rules (failure messages cite these labels):
//   A1. The promised ballot never decreases, and no value is accepted at a lower ballot.
//   A2. Prepare, Promise, and Accepted are sent only after their record is durable.
//   A3. A Promise accounts for every earlier vote in the slots above Promise::reported_above.
//       Each vote is either included or declared as omitted (see paxos::Promise).
//   A4. Recovery restores all durable state or reports it as lost, and never yields a vote that
//       was not cast. A crash may preserve any subset of the unsynced records, and corruption may
//       hide a vote from one restart but not from the next.
//   A5. A node that is not allowed to vote never sends Prepare, Promise, or Accepted. A node
//       whose disk was wiped is never allowed to vote again.
#ifndef SYNOD_TESTS_SIM_CHECKS_SHADOW_ACCEPTOR_H_
#define SYNOD_TESTS_SIM_CHECKS_SHADOW_ACCEPTOR_H_

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>

#include "services/paxos/message.h"
#include "services/paxos/record.h"

namespace synod::sim {

class ShadowAcceptor {
 public:
  // The following methods return a description of the violation, or an empty string if there is
  // none.
  //
  // OnLogged() is called when a record is submitted to the log, and OnDurable() when it becomes
  // durable.
  std::string OnLogged(const paxos::Record& record);
  std::string OnDurable(const paxos::Record& record);
  std::string OnSend(const paxos::MessageBody& body) const;

  // Checks the recovered state. Unsynced records that survived the crash are treated as durable
  // from now on. `log_damaged` is true if the log reports corruption.
  std::string OnRecovered(const paxos::RecoveredState& state, bool log_damaged);

  // Called when the node installs a snapshot that covers all slots up to and including `slot`.
  void OnInstalled(Slot slot);
  // Called when the disk is wiped. Subsequent records belong to a new log, and the node must never
  // vote again.
  void OnWiped();
  bool wiped() const { return wiped_; }

 private:
  struct Vote {
    paxos::Ballot ballot;
    uint64_t value_hash = 0;
    bool learned = false;  // The node learned the chosen value instead of voting for it.
  };

  std::string CheckPromise(const paxos::Promise& promise) const;
  std::string CheckRecoveredVote(Slot slot, const paxos::RecoveredState& state) const;
  std::string AdoptRecoveredVote(const paxos::AcceptedValue& accepted);

  bool may_vote_ = false;
  bool wiped_ = false;
  paxos::Ballot durable_promise_;
  std::map<Slot, Vote> votes_;  // Latest durable vote in each slot; chosen slots get pruned.
  std::set<Slot> lost_slots_;   // Slots in votes_ whose records the log has lost.
  std::set<std::pair<Slot, paxos::Ballot>> all_durable_votes_;

  // State submitted to the log, which may not be durable yet.
  paxos::Ballot logged_promise_;
  std::map<std::pair<Slot, paxos::Ballot>, uint64_t> logged_vote_hashes_;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CHECKS_SHADOW_ACCEPTOR_H_
