#include "tests/sim/checks/coverage_tracker.h"

#include <algorithm>
#include <variant>

namespace synod::sim {

int CoverageTracker::CountNodesWithRole(paxos::Role role) const {
  return static_cast<int>(std::count_if(nodes_.begin(), nodes_.end(), [role](const auto& node) {
    return node.second.has_joined && node.second.role == role;
  }));
}

void CoverageTracker::OnStatus(NodeId node, const paxos::ReplicaStatus& status,
                               int election_ticks) {
  NodeState& state = nodes_[node];
  const paxos::Role previous_role = std::exchange(state.role, status.role);
  if (previous_role == paxos::Role::kLeader && status.role != paxos::Role::kLeader) {
    // If the node knows of no other leader and has promised no higher ballot, it stepped down
    // voluntarily.
    if (!status.leader_ballot && status.promised == state.leader_ballot) {
      Hit(state.ticks_without_quorum >= election_ticks ? CoveragePoint::kMinorityLeaderSteppedDown
                                                       : CoveragePoint::kStalledLeaderSteppedDown);
    }
  }
  if (status.priority_transfers >
      std::exchange(state.priority_transfers, status.priority_transfers))
    Hit(CoveragePoint::kPriorityTransfer);
  state.ticks_without_quorum = status.ticks_since_quorum_contact;
  if (status.role == previous_role) return;
  if (status.role == paxos::Role::kLeader) {
    state.leader_ballot = status.leader_ballot;
    if (CountNodesWithRole(paxos::Role::kLeader) > 1) Hit(CoveragePoint::kTwoLeadersAlive);
  } else if (status.role == paxos::Role::kPreparing &&
             CountNodesWithRole(paxos::Role::kPreparing) > 1) {
    Hit(CoveragePoint::kDuelingProposers);
  }
}

void CoverageTracker::OnStarted(NodeId node) {
  nodes_[node] = NodeState();
  nodes_[node].is_running = true;
}

void CoverageTracker::OnJoined(NodeId node) {  // The node has recovered and started its replica.
  nodes_[node].has_joined = true;
}

void CoverageTracker::OnDied(NodeId node) {
  const NodeState& state = nodes_[node];
  if (!state.has_joined) Hit(CoveragePoint::kCrashDuringRecovery);
  if (state.role == paxos::Role::kLeader) Hit(CoveragePoint::kLeaderCrashed);
  nodes_[node] = NodeState();
  const bool any_running = std::any_of(nodes_.begin(), nodes_.end(),
                                       [](const auto& other) { return other.second.is_running; });
  if (!any_running) Hit(CoveragePoint::kAllNodesDown);
}

void CoverageTracker::OnPaused(NodeId node) {
  if (nodes_[node].role == paxos::Role::kLeader) Hit(CoveragePoint::kLeaderPaused);
}

// Detects a Prepare that requests the remainder of a truncated promise. To exclude retransmissions,
// a Prepare counts only if chosen_through has advanced since the last one that counted.
void CoverageTracker::OnPrepare(NodeId to, const paxos::Prepare& prepare) {
  if (!truncated_promises_.contains({prepare.ballot, to})) return;
  if (prepare.chosen_through <= last_counted_chosen_through_) return;
  last_counted_chosen_through_ = prepare.chosen_through;
  Hit(CoveragePoint::kPromiseRemainderRequested);
}

void CoverageTracker::OnPromise(NodeId from, const paxos::Promise& promise) {
  size_t bytes = 0;
  for (const paxos::AcceptedValue& accepted : promise.accepted) {
    bytes += accepted.value.bytes().size();
    reported_slots_.insert({promise.ballot, accepted.slot});
    Slot& highest_slot = highest_reported_slot_[promise.ballot];
    highest_slot = std::max(highest_slot, accepted.slot);
  }
  const bool has_withheld_votes = !promise.withheld.empty();  // The promise omits some votes.
  const bool is_truncated = has_withheld_votes && bytes >= max_promise_bytes_;
  if (is_truncated) truncated_promises_.insert({promise.ballot, from});
  if ((has_withheld_votes && !is_truncated) || promise.lost_through)
    Hit(CoveragePoint::kLostVotesInPromise);
}

void CoverageTracker::OnSend(const paxos::Message& message) {
  if (std::holds_alternative<paxos::BallotRejected>(message.body)) {
    Hit(CoveragePoint::kPrepareRejected);
  } else if (const auto* promise = std::get_if<paxos::Promise>(&message.body)) {
    OnPromise(message.from, *promise);
  } else if (const auto* prepare = std::get_if<paxos::Prepare>(&message.body)) {
    OnPrepare(message.to, *prepare);
  } else if (const auto* accept = std::get_if<paxos::Accept>(&message.body)) {
    const std::pair ballot_and_slot(accept->ballot, accept->slot);
    if (!sent_accepts_.insert({message.to, ballot_and_slot}).second)
      Hit(CoveragePoint::kAcceptRetransmitted);
    if (reported_slots_.contains(ballot_and_slot)) {
      Hit(CoveragePoint::kValueReproposed);
    } else if (const auto highest = highest_reported_slot_.find(accept->ballot);
               highest != highest_reported_slot_.end() && accept->slot < highest->second) {
      Hit(CoveragePoint::kGapFilled);
    }
  }
}

void CoverageTracker::OnReceive(const paxos::Message& message) {
  if (const auto* forward = std::get_if<paxos::Forward>(&message.body)) {
    if (!received_forwards_.insert({forward->boot_id, forward->number}).second) {
      Hit(CoveragePoint::kForwardReceivedTwice);
    }
  }
}

void CoverageTracker::OnDurable(NodeId node, const paxos::Record& record) {
  if (std::holds_alternative<paxos::LearnedRecord>(record)) Hit(CoveragePoint::kLearnedFromPeer);
  if (std::holds_alternative<paxos::RepairedRecord>(record)) Hit(CoveragePoint::kLogRepaired);
  if (const auto* accepted = std::get_if<paxos::AcceptedRecord>(&record)) {
    paxos::Ballot& vote = nodes_[node].votes[accepted->slot];
    if (vote && vote < accepted->ballot) Hit(CoveragePoint::kVoteReplaced);
    vote = accepted->ballot;
  }
}

}  // namespace synod::sim
