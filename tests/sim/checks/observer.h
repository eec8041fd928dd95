// Observes all nodes and checks the protocol's invariants. Stops the run at the first violation.
//
// The observer considers a value chosen once a majority of acceptors has durably accepted it at the
// same ballot (Paxos Made Simple, section 2.2), even if no replica knows this yet. It checks the
// per-acceptor rules in shadow_acceptor.h, as well as these:
//   O1. Agreement: no slot has two chosen values.
//   O2. Validity: a chosen value is a no-op or consists of unmodified proposed commands.
//   O3. Exactly once: a command is chosen in at most one slot.
//   O4. A value is not delivered, sent for catch-up, announced as chosen, or acknowledged to a
//       client before it is chosen.
//   O5. After each restart, a replica delivers and applies every slot exactly once and in order,
//       starting from its recovered state.
//   O6. A ballot is used by one node, is not reused after a restart, and has one value per slot.
//   O7. Every replica computes the same results for the same slot.
//   O8. No node votes in a slot whose configuration is not determined yet.
//
// Majorities are counted in the configuration that governs the slot. The observer independently
// derives that configuration from the preceding chosen slots (paxos/configuration.h).
#ifndef SYNOD_TESTS_SIM_CHECKS_OBSERVER_H_
#define SYNOD_TESTS_SIM_CHECKS_OBSERVER_H_

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "services/paxos/message.h"
#include "services/paxos/record.h"
#include "services/paxos/value.h"
#include "tests/sim/checks/shadow_acceptor.h"
#include "tests/sim/world/world.h"

namespace synod::sim {

class Observer {
 public:
  struct Epoch {  // A configuration and its position in the log.
    Slot chosen_at;
    Slot effective_from;
    std::vector<NodeId> voters;
    std::vector<NodeId> members;  // Includes non-voting members.
    std::vector<NodeId> members_to_promote =
        {};  // Non-voting members that the leader will promote.
  };

  // Node IDs range from 1 to `num_nodes`. The first `num_voters` nodes form the initial
  // configuration. A configuration change takes effect `window` slots (α in the Paxos paper) after
  // the slot in which it is chosen.
  Observer(World& world, int num_nodes, int num_voters, uint64_t window);

  // Called when a node queues a configuration change. The node proposes the change once there is a
  // leader.
  void OnChangeRequested(const paxos::CommandId& command) { pending_changes_.insert(command); }
  // OnClientChangeStarted() is called when a client requests a membership change.
  // OnClientChangeResolved() is called once the client knows for certain whether the change took
  // effect.
  void OnClientChangeStarted() { ++num_pending_client_changes_; }
  void OnClientChangeResolved() { --num_pending_client_changes_; }
  void OnProposed(const paxos::Command& command);
  // See ShadowAcceptor::OnRecovered() for `log_damaged`.
  void OnRecovered(NodeId node, const paxos::RecoveredState& state, bool log_damaged);
  // OnLogged() is called when records are submitted to the log, and OnDurable() when they become
  // durable.
  void OnLogged(NodeId node, const std::vector<paxos::Record>& records);
  void OnDurable(NodeId node, const std::vector<paxos::Record>& records);
  // `boot_id` identifies the sender's process and changes on every restart.
  void OnSend(const paxos::Message& message, uint64_t boot_id);
  // OnInstalled() is called when a snapshot replaces the node's key-value state. OnSkipToSnapshot()
  // is called when the node's Paxos core is notified of the snapshot.
  void OnInstalled(NodeId node, Slot slot);
  void OnSkipToSnapshot(NodeId node, Slot slot) { snapshot_slots_[node] = slot; }
  void OnWiped(NodeId node);  // Called when the node has lost its data.
  // Called when the node's applied state is durable up to and including `slot`.
  void OnDurableState(NodeId node, Slot slot) { durable_slots_[node] = slot; }
  void OnDelivered(NodeId node, const paxos::ChosenValue& chosen);
  // `results_hash` is unset if damage has cost a command its response.
  void OnApplied(NodeId node, Slot slot, std::optional<uint64_t> results_hash);
  void OnAcknowledged(NodeId node, const paxos::CommandId& command);
  void OnLeader(NodeId node, uint64_t boot_id, const paxos::Ballot& ballot);

  // Runs `hook` for each slot, in order, as soon as it and all earlier slots are chosen.
  void SetChosenHook(std::function<void(const paxos::Value&)> hook) {
    chosen_hook_ = std::move(hook);
  }

  // Returns the chosen values from slot 1 up to the first gap.
  std::vector<paxos::Value> ChosenLog() const;

  bool IsChosen(const paxos::CommandId& command) const {
    return chosen_slot_by_command_.contains(command);
  }
  // Returns the earliest configuration that includes the node, or nullopt if the node has never
  // been a member.
  std::optional<Epoch> FirstEpochOf(NodeId node) const;
  const Epoch& latest_epoch() const { return epochs_.back(); }
  // Returns true if any configuration includes the node as a voting or non-voting member.
  bool WasMember(NodeId node) const;
  // Returns true if no membership change is in progress. No requested change or automatic promotion
  // may be pending, and the latest configuration must be in effect. In addition, a majority of the
  // current voters must have durably stored all slots chosen by earlier sets of voters. Removed
  // members must keep running until this method returns true.
  bool IsMembershipSettled() const;

  uint64_t elections() const { return num_elections_; }
  uint64_t chosen_slots() const { return chosen_values_.size(); }

 private:
  struct VoteTally {
    uint64_t value_hash = 0;
    uint64_t voters = 0;  // Bit set indexed by node ID.
  };
  struct BallotOwner {
    NodeId node;
    uint64_t boot_id = 0;
    friend bool operator==(const BallotOwner&, const BallotOwner&) = default;
  };

  const Epoch& EpochAt(Slot slot) const;
  bool IsInitialIncarnationChange(const paxos::Value& value) const;  // See paxos/incarnations.h.
  void AdvanceChosenPrefix();
  void RecordChangeCoverage(const Epoch& previous, const paxos::Configuration& next);
  ShadowAcceptor& AcceptorOf(NodeId node) { return acceptors_[node.value() - 1]; }
  void FailIfError(NodeId node, std::string error);
  void RecordVote(NodeId node, Slot slot, const paxos::Ballot& ballot, const paxos::Value& value);
  void MarkChosen(NodeId node, Slot slot, const paxos::Value& value);
  void CheckChosen(NodeId node, Slot slot, const paxos::Value& value, absl::string_view context);
  void CheckChosenThrough(NodeId node, Slot slot, absl::string_view context);
  void CheckBallotOwner(NodeId node, uint64_t boot_id, const paxos::Ballot& ballot);

  World& world_;
  std::function<void(const paxos::Value&)> chosen_hook_;
  std::vector<ShadowAcceptor> acceptors_;
  std::vector<Epoch> epochs_;
  const uint64_t window_;
  Slot voters_effective_from_;  // Slot in which the latest voter set took effect.
  std::map<NodeId, Slot> durable_slots_;
  std::set<paxos::CommandId> pending_changes_;
  int num_pending_client_changes_ = 0;  // Client requests that may still change the membership.
  std::map<paxos::CommandId, uint64_t> proposed_payload_hashes_;
  std::map<paxos::CommandId, Slot> chosen_slot_by_command_;
  std::map<std::pair<Slot, paxos::Ballot>, VoteTally> votes_;
  std::map<std::pair<Slot, paxos::Ballot>, uint64_t> proposed_value_hashes_;
  std::map<Slot, paxos::Value> chosen_values_;
  Slot chosen_through_;  // All slots up to and including this one are chosen.
  std::map<NodeId, Slot> delivered_slots_;
  std::map<NodeId, Slot> applied_slots_;
  // The slot last passed to OnSkipToSnapshot() for each node. Reset when the node restarts.
  std::map<NodeId, Slot> snapshot_slots_;
  std::map<Slot, uint64_t> result_hashes_;
  std::map<paxos::Ballot, BallotOwner> ballot_owners_;
  uint64_t num_elections_ = 0;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CHECKS_OBSERVER_H_
