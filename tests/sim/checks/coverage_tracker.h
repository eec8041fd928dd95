// Observes a run and records which of the situations listed in coverage.h occur. It does not check
// correctness.
#ifndef SYNOD_TESTS_SIM_CHECKS_COVERAGE_TRACKER_H_
#define SYNOD_TESTS_SIM_CHECKS_COVERAGE_TRACKER_H_

#include <cstdint>
#include <map>
#include <set>
#include <utility>

#include "services/paxos/message.h"
#include "services/paxos/record.h"
#include "services/paxos/replica.h"
#include "tests/sim/world/coverage.h"
#include "tests/sim/world/world.h"

namespace synod::sim {

class CoverageTracker {
 public:
  CoverageTracker(World& world, size_t max_promise_bytes)
      : world_(world), max_promise_bytes_(max_promise_bytes) {}

  // OnStatus() is called whenever a node's Paxos core produces a batch of output (paxos::Ready).
  void OnStatus(NodeId node, const paxos::ReplicaStatus& status, int election_ticks);
  void OnStarted(NodeId node);
  void OnJoined(NodeId node);
  void OnDied(NodeId node);
  void OnPaused(NodeId node);
  void OnSend(const paxos::Message& message);
  void OnReceive(const paxos::Message& message);
  void OnDurable(NodeId node, const paxos::Record& record);

 private:
  struct NodeState {
    bool is_running = false;
    bool has_joined = false;  // True once the node has finished recovery and started its replica.
    paxos::Role role = paxos::Role::kFollower;
    paxos::Ballot leader_ballot;
    int ticks_without_quorum = 0;
    uint64_t priority_transfers = 0;
    std::map<Slot, paxos::Ballot> votes;  // Votes cast since the node started.
  };

  void Hit(CoveragePoint point) { world_.coverage.Hit(point); }
  int CountNodesWithRole(paxos::Role role) const;
  void OnPrepare(NodeId to, const paxos::Prepare& prepare);
  void OnPromise(NodeId from, const paxos::Promise& promise);

  World& world_;
  const size_t max_promise_bytes_;
  std::map<NodeId, NodeState> nodes_;
  std::set<std::pair<paxos::Ballot, Slot>>
      reported_slots_;  // Slots for which a promise reported a vote, per ballot.
  std::map<paxos::Ballot, Slot> highest_reported_slot_;
  std::set<std::pair<paxos::Ballot, NodeId>> truncated_promises_;  // Cut off at the size limit.
  Slot last_counted_chosen_through_;  // `chosen_through` of the last counted Prepare message.
  std::set<std::pair<NodeId, std::pair<paxos::Ballot, Slot>>> sent_accepts_;
  std::set<std::pair<uint64_t, uint64_t>> received_forwards_;  // Boot ID and message number.
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CHECKS_COVERAGE_TRACKER_H_
