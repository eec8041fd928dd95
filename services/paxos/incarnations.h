// Whether this node's log may vote. A log that was wiped or replaced has forgotten votes and
// promises; were it to vote again under the old id, two quorums would share nobody who remembers
// (the reason for stable storage in Paxos Made Simple, section 2.5).
//
// Every log has an incarnation, a random number drawn when it was made. A log that has never voted
// gains the right to vote, durably, in one of two ways:
//   1. At the birth of a cluster: every other voter of the first configuration has said that it
//      knows this log, under this incarnation.
//   2. It learns a configuration in which it votes with its incarnation: a non-voting member is
//      promoted, or the first leader of a cluster has named everybody's log (Naming).
//
// A log remembers the first incarnation of each voter that it hears of, durably before it says so
// (MetRecord) and whether it may vote itself or not, and never takes another for that voter's.
//
// Why 1 is enough. Suppose an earlier log of this node could vote. Then every other voter had
// remembered that one, or a leader had named it that had, and so had the quorum that chose the
// naming: somebody refuses this one. (Were all of them wiped as well, nobody would be left to tell;
// that loses data under any protocol.)
//
// Why 2 is enough. A leader that names may vote and has met every log. Had an earlier log of this
// node voted, the leader would know that one, and name it. And a non-voting member has never voted.
//
// The price: a disk that is replaced after others have met it, and before the cluster is born, is
// refused like any other. Nothing is lost yet; the cluster can be made anew.
//
// Thread-safety: none.
#ifndef SYNOD_SERVICES_PAXOS_INCARNATIONS_H_
#define SYNOD_SERVICES_PAXOS_INCARNATIONS_H_

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "common/base/ids.h"
#include "services/paxos/configuration.h"
#include "services/paxos/message.h"
#include "services/paxos/record.h"

namespace synod::paxos {

class Incarnations {
 public:
  // From the log. `incarnations` as in MetRecord or MayVoteRecord.
  Incarnations(NodeId self, uint64_t incarnation, bool may_vote,
               std::map<NodeId, uint64_t> incarnations)
      : self_(self),
        incarnation_(incarnation),
        may_vote_(may_vote),
        incarnations_(std::move(incarnations)) {}

  bool may_vote() const { return may_vote_; }

  // Somebody knows this node by another log: the disk was wiped or replaced. It never votes.
  bool wiped() const { return wiped_; }

  uint64_t local_incarnation() const { return incarnation_; }

  // Voters that have not said that they know this log; empty when it may vote, and when there is
  // nobody to ask.
  std::vector<NodeId> UnacknowledgedVoters(const ConfigurationHistory& configurations) const;

  Greeting MakeGreeting(NodeId peer, bool response_wanted) const;
  // The record to make durable before the answer, when the sender's log was not known.
  std::optional<PeerIncarnationsRecord> OnGreeting(NodeId from, const Greeting& greeting);

  // The first configuration with everybody's incarnation, to be proposed by a leader, so
  // that a node that has not met all others need not wait for them. Nothing when that was done, or
  // some are not known.
  std::optional<Configuration> ConfigurationWithIncarnations(
      const ConfigurationHistory& configurations) const;

  // The record to make durable before the first vote, when this log has just gained its vote.
  std::optional<MayVoteRecord> TryEnableVoting(const ConfigurationHistory& configurations);

 private:
  NodeId self_;
  uint64_t incarnation_;
  bool may_vote_;
  bool wiped_ = false;
  std::map<NodeId, uint64_t> incarnations_;
  std::set<NodeId> acknowledged_by_;  // who has said so since this process started
};

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_INCARNATIONS_H_
