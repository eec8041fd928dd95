// Checks protocol invariants with a global view of the cluster, and stops the run at the first
// violation.
//
// The observer considers a value chosen once a majority of acceptors has durably accepted it at the
// same ballot (Paxos Made Simple, section 2.2), even if no replica knows this yet. It checks the
// rules of ShadowAcceptor and the following:
//   O1. Agreement: no slot has two chosen values.
//   O2. Validity: a chosen value is a no-op or consists of unmodified proposed commands.
//   O3. Exactly once: a command is chosen in at most one slot.
//   O4. A value is not delivered, sent for catch-up, covered by a watermark, or acknowledged to a
//       client before it is chosen.
//   O5. After each restart, a replica delivers and applies every slot exactly once and in order,
//       starting from its recovered state.
//   O6. A ballot is used by a single boot of a single node, with one value per slot.
//   O7. Every replica computes the same results for the same slot.
//   O8. No node votes in a slot whose configuration is not determined yet.
//
// Majorities are counted in the configuration that governs the slot. The observer independently
// derives that configuration from the preceding chosen slots (paxos/configuration.h).
#ifndef SYNOD_TESTS_SIM_CHECKS_OBSERVER_H_
#define SYNOD_TESTS_SIM_CHECKS_OBSERVER_H_

#include <cstdint>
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
  struct Epoch {
    Slot chosen_at;
    Slot effective_from;
    std::vector<NodeId> voters;
    std::vector<NodeId> members;             // Includes non-voting members.
    std::vector<NodeId> auto_promoted = {};  // Non-voting members that the leader will promote.
  };

  // Node IDs range from 1 to `num_nodes`. The first `num_voters` nodes form the initial
  // configuration. `window` is α, the number of slots after which a configuration change takes
  // effect.
  Observer(World& world, int num_nodes, int num_voters, uint64_t window);

  // Called when a node queues a configuration change, which may have to wait for a leader before it
  // is proposed.
  void OnChangeRequested(const paxos::CommandId& command) { pending_changes_.insert(command); }
  // Called when a client requests a membership change, and when the client learns for certain
  // whether the change took effect.
  void OnClientChangeStarted() { ++client_changes_; }
  void OnClientChangeResolved() { --client_changes_; }
  void OnProposed(const paxos::Command& command);
  // See ShadowAcceptor::OnRecovered() for `log_damaged`.
  void OnRecovered(NodeId node, const paxos::RecoveredState& state, bool log_damaged);
  // Called when records are submitted to the log and when they become durable, respectively.
  void OnLogged(NodeId node, const std::vector<paxos::Record>& records);
  void OnDurable(NodeId node, const std::vector<paxos::Record>& records);
  // `boot_id` is the sender's boot ID.
  void OnSend(const paxos::Message& message, uint64_t boot_id);
  // OnInstalled() is called when a snapshot replaces the visible state. OnSkipToSnapshot() is
  // called when the replica is notified of the snapshot.
  void OnInstalled(NodeId node, Slot slot);
  void OnSkipToSnapshot(NodeId node, Slot slot) { snapshot_slots_[node] = slot; }
  void OnWiped(NodeId node);
  // Called when the node's state is durable through `slot`.
  void OnDurableState(NodeId node, Slot slot) { durable_slots_[node] = slot; }
  void OnDelivered(NodeId node, const paxos::ChosenValue& chosen);
  void OnApplied(NodeId node, Slot slot, uint64_t results_hash);
  void OnAcknowledged(NodeId node, const paxos::CommandId& command);
  void OnLeader(NodeId node, uint64_t boot_id, const paxos::Ballot& ballot);

  // Returns the values of the gap-free prefix of chosen slots, starting at slot 1.
  std::vector<paxos::Value> ChosenLog() const;

  bool IsChosen(const paxos::CommandId& command) const {
    return chosen_slot_by_command_.contains(command);
  }
  // Returns the slot whose configuration first includes the node, or nullopt if the node has never
  // been a member.
  std::optional<Slot> MemberSince(NodeId node) const;
  const Epoch& latest_epoch() const { return epochs_.back(); }
  // Returns true if any configuration includes the node as a voting or non-voting member.
  bool WasMember(NodeId node) const;
  // Returns true if every requested configuration change is decided, no promotion is pending, the
  // latest configuration is in effect, and a majority of its voters durably stores everything that
  // earlier configurations decided. Removed members must keep running until then.
  bool IsMembershipSettled() const;

  uint64_t elections() const { return elections_; }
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
  bool IsInitialIncarnationChange(const paxos::Value& value) const;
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
  std::vector<ShadowAcceptor> acceptors_;
  std::vector<Epoch> epochs_;
  const uint64_t window_;
  Slot voters_since_;  // First slot governed by the latest set of voters.
  std::map<NodeId, Slot> durable_slots_;
  std::set<paxos::CommandId> pending_changes_;
  int client_changes_ = 0;  // Number of requested membership changes that may still take effect.
  std::map<paxos::CommandId, uint64_t> proposed_commands_;  // Payload hashes.
  std::map<paxos::CommandId, Slot> chosen_slot_by_command_;
  std::map<std::pair<Slot, paxos::Ballot>, VoteTally> votes_;
  std::map<std::pair<Slot, paxos::Ballot>, uint64_t> proposed_values_;  // Phase 2a values.
  std::map<Slot, paxos::Value> chosen_values_;
  Slot chosen_prefix_;
  std::map<NodeId, Slot> delivered_slots_;
  std::map<NodeId, Slot> applied_slots_;
  // Snapshot slot reported by the driver since the last restart.
  std::map<NodeId, Slot> snapshot_slots_;
  std::map<Slot, uint64_t> result_hashes_;
  std::map<paxos::Ballot, BallotOwner> ballot_owners_;
  uint64_t elections_ = 0;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CHECKS_OBSERVER_H_
