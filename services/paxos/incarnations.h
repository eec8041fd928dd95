// Decides whether this node may vote with its current log. A node whose log was wiped or replaced
// has lost its votes and promises. If it voted again under its old ID, it could be the only node
// that two quorums have in common, and it would not remember its earlier vote. This is why Paxos
// requires stable storage (Paxos Made Simple, section 2.5).
//
// Every log has an incarnation, a random number generated when the log is created. A node with a
// new log does not yet have the right to vote. It gains that right permanently under either of two
// rules:
//   1. During cluster bootstrap, every other voter of the initial configuration acknowledges this
//      log's incarnation.
//   2. The node learns a configuration that lists it as a voter with this incarnation. This happens
//      when a non-voting member is promoted, or when the cluster's first leader records all
//      incarnations (see ConfigurationWithIncarnations()).
//
// Each node stores the first incarnation that it receives from each voter, even before the node
// itself is allowed to vote. It persists the incarnation before acknowledging it
// (PeerIncarnationsRecord) and never accepts a different one for that voter.
//
// Why rule 1 is safe: suppose that this node was allowed to vote with an earlier log. If it gained
// that right under rule 1, every other voter has stored the earlier incarnation. If it gained the
// right under rule 2, a leader recorded the earlier incarnation in a configuration, and a quorum
// has stored that configuration. In both cases, some voter rejects the new incarnation. (If all of
// those voters were wiped as well, the replacement would go undetected, but no protocol can survive
// that without data loss.)
//
// Why rule 2 is safe: a leader records incarnations only if it has the right to vote and knows
// every member's incarnation. If this node had voted with an earlier log, the leader would have
// stored and recorded the earlier incarnation. Promoting a non-voting member is safe because such a
// member has never voted.
//
// Limitation: if a node's disk is replaced after its peers have stored its incarnation, the node is
// rejected even if bootstrap has not finished. No data exists at that point, so the cluster can be
// recreated.
//
// Not thread-safe.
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
  // Restores the state recovered from the log. `incarnations` comes from PeerIncarnationsRecord or
  // MayVoteRecord.
  Incarnations(NodeId self, uint64_t incarnation, bool may_vote,
               std::map<NodeId, uint64_t> incarnations)
      : self_(self),
        incarnation_(incarnation),
        may_vote_(may_vote),
        incarnations_(std::move(incarnations)) {}

  bool may_vote() const { return may_vote_; }

  // Returns true if another member knows this node by a different incarnation, which means that the
  // disk was wiped or replaced. Such a node never votes.
  bool wiped() const { return wiped_; }

  uint64_t local_incarnation() const { return incarnation_; }

  // Returns the voters that have not yet acknowledged this log's incarnation. The result is empty
  // if this node is already allowed to vote or if rule 1 above does not apply.
  std::vector<NodeId> UnacknowledgedVoters(const ConfigurationHistory& configurations) const;

  Greeting MakeGreeting(NodeId peer, bool response_wanted) const;
  // Handles a Greeting, the message with which nodes exchange and acknowledge incarnations. If the
  // sender's incarnation is new, returns a record that must be durable before the response is sent.
  std::optional<PeerIncarnationsRecord> OnGreeting(NodeId from, const Greeting& greeting);

  // Returns the initial configuration with the incarnations of all members filled in. The leader
  // proposes this configuration so that nodes can gain the right to vote even if they missed some
  // Greeting messages. Returns nullopt if the incarnations are already recorded or if any of them
  // is unknown.
  std::optional<Configuration> ConfigurationWithIncarnations(
      const ConfigurationHistory& configurations) const;

  // Grants this node the right to vote if rule 1 or 2 above has just been satisfied. In that case,
  // returns a record that must be durable before the first vote is sent.
  std::optional<MayVoteRecord> TryEnableVoting(const ConfigurationHistory& configurations);

 private:
  NodeId self_;
  uint64_t incarnation_;
  bool may_vote_;
  bool wiped_ = false;
  std::map<NodeId, uint64_t> incarnations_;
  std::set<NodeId> acknowledged_by_;  // Peers that have acknowledged this log since startup.
};

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_INCARNATIONS_H_
