// Receives the steps of the elections in which a replica is the candidate. An observer cannot
// influence the protocol, and is not called for the commands that a leader proposes in normal
// operation. The default implementation ignores everything.
//
// The methods are called from within the replica's methods, and must not call the replica.
#ifndef SYNOD_SERVICES_PAXOS_ELECTION_OBSERVER_H_
#define SYNOD_SERVICES_PAXOS_ELECTION_OBSERVER_H_

#include "common/base/ids.h"
#include "services/paxos/ballot.h"
#include "services/paxos/configuration.h"
#include "services/paxos/message.h"

namespace synod::paxos {

// The events other than a timeout or startup that make a replica start an election.
enum class ElectionTrigger {
  kLeaderDown,  // See Replica::OnPeerDown().
  kTransfer,    // The leader sent TakeOver.
  kLostVotes,   // The replica is the leader, and a member has lost votes at its ballot.
};

class ElectionObserver {
 public:
  virtual ~ElectionObserver() = default;

  // The replica has begun to follow the leader of a ballot, which ends its own candidacy.
  virtual void OnFollow(const Ballot& /*leader*/) {}
  virtual void OnTrigger(ElectionTrigger /*trigger*/) {}

  // The configuration is the latest one that the replica knows.
  virtual void OnPreVote(const PreVote&, const Configuration&) {}
  virtual void OnPrepare(const Prepare&, const Configuration&) {}

  // Replies are reported as they arrive, even if they are duplicates or belong to an earlier
  // ballot. The replica's own promise is reported once it is durable.
  virtual void OnPreVoteReply(NodeId /*from*/, const PreVoteReply&) {}
  virtual void OnPromise(NodeId /*from*/, const Promise&) {}
  virtual void OnRejected(NodeId /*from*/, const BallotRejected&) {}

  // A quorum has promised the ballot of the last Prepare.
  virtual void OnElected() {}
  // The new leader proposes the value that phase 1 determined for a slot. Slots are reported in
  // ascending order. `vote` is the highest ballot at which a promise reported a value in the slot.
  // If it is Ballot(), the proposal is a no-op that fills a gap or is the barrier (see proposer.h).
  virtual void OnRepropose(const Accept&, const Ballot& /*vote*/, bool /*is_barrier*/) {}
  // The barrier and all earlier slots are chosen.
  virtual void OnServing() {}
};

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_ELECTION_OBSERVER_H_
