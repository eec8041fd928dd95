// Tracks the current leader and decides when this node starts an election.
//
// Safety does not depend on this class. A single leader (the "distinguished proposer") is needed
// only for progress (Paxos Made Simple, section 2.4). Rules:
//   1. A candidate must win a pre-vote before sending Prepare, so it cannot disrupt a live leader.
//   2. Each attempt uses a new random timeout from a seeded generator, so that dueling proposers do
//      not livelock.
//   3. If the leader is reported down, its followers start early pre-votes instead of waiting for
//      the timeout. So does the only voter of a cluster at startup.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_PAXOS_ELECTION_H_
#define SYNOD_SERVICES_PAXOS_ELECTION_H_

#include <cstdint>

#include "common/base/ids.h"
#include "common/base/random.h"
#include "services/paxos/ballot.h"
#include "services/paxos/configuration.h"
#include "services/paxos/message.h"

namespace synod::paxos {

enum class Role { kFollower, kPreVoting, kPreparing, kLeader };

class Election {
 public:
  // `configurations` must outlive this object. `promised` is the ballot recovered from the log.
  Election(const ConfigurationHistory* configurations, NodeId self, int election_ticks,
           Ballot promised, Random random);

  Role role() const { return role_; }
  // Returns the current leader's ballot, or Ballot() if no leader is known.
  Ballot leader_ballot() const { return leader_ballot_; }
  // Returns the number of ticks since this node last received a message from the leader or made a
  // promise to a candidate.
  int ticks_since_contact() const { return ticks_since_contact_; }

  // Returns true if this node is the leader or had recent contact with the leader. Pre-votes are
  // rejected in that case.
  bool HasLiveLeader() const;

  // Advances time by one tick. Returns true if the election timeout has expired or an early
  // pre-vote is due.
  bool Tick();
  // Restarts the election timer with the same timeout.
  void ResetTimer() { elapsed_ticks_ = 0; }

  // Schedules a limited number of early pre-votes, one per tick. The first is due `delay_ticks`
  // after the election timer was last reset. The rest are canceled once this node follows a leader,
  // promises a ballot or starts phase 1.
  void ScheduleEarlyPreVotes(int delay_ticks);
  void CancelEarlyPreVotes() { early_pre_votes_left_ = 0; }

  // Ensures that this node's next ballot has a higher round than `ballot`.
  void ObserveBallot(const Ballot& ballot);

  PreVote StartPreVote(Slot chosen_through);
  // Returns true if the pre-vote has now succeeded. This node knows the chosen values up to
  // `chosen_through`. The pre-vote needs a quorum in every configuration that may apply to a later
  // slot.
  bool OnPreVoteReply(NodeId from, const PreVoteReply& reply, Slot chosen_through);
  // Starts phase 1 and returns its ballot, which is higher than any ballot observed so far.
  Ballot StartPrepare();
  void OnElected(const Ballot& ballot);

  // Called when a message arrives from the leader of `ballot`, which must be another node.
  void OnLeaderMessage(const Ballot& ballot);
  // Called when this node promises `ballot`. If the ballot belongs to another node, this method
  // forgets any previous leader and resets the election timer to give the candidate time to finish.
  void OnPromised(const Ballot& ballot);
  // Makes this node a follower. `ticks_since_contact` is the time since the last contact with a
  // quorum or a leader.
  void StepDown(int ticks_since_contact);

 private:
  void BecomeFollower(const Ballot& leader_ballot);

  const ConfigurationHistory* configurations_;
  NodeId self_;
  int election_ticks_;
  Random random_;

  Role role_ = Role::kFollower;
  Ballot leader_ballot_;
  int ticks_since_contact_ = 0;
  int elapsed_ticks_ = 0;  // Ticks since the election timer was last reset.
  int timeout_ticks_;
  int early_pre_votes_left_ = 0;
  int early_timeout_ticks_ = 0;  // Replaces `timeout_ticks_` while early pre-votes are left.
  uint64_t highest_round_;
  Ballot pre_vote_ballot_;
  Tally granted_by_;  // Nodes that have granted the current pre-vote.
};

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_ELECTION_H_
