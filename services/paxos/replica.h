// A Paxos replica. It combines the acceptor, proposer, learner, election and read index. A replica
// is a pure function of its inputs and uses no clocks, threads, sockets, disks, logging or unseeded
// randomness. The same code runs in production and in the simulator.
//
// Usage: supply inputs (Step, Tick, Propose, Read, OnPersisted, OnApplied), then call TakeReady()
// and process the result as described in ready.h. The code that does this is known as the driver.
// New inputs may be supplied while earlier Readys are still being processed.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_PAXOS_REPLICA_H_
#define SYNOD_SERVICES_PAXOS_REPLICA_H_

#include <cstddef>
#include <cstdint>
#include <memory>
#include <vector>

#include "absl/strings/string_view.h"
#include "common/base/cluster_uuid.h"
#include "common/base/ids.h"
#include "services/paxos/ballot.h"
#include "services/paxos/configuration.h"
#include "services/paxos/election.h"
#include "services/paxos/election_observer.h"
#include "services/paxos/message.h"
#include "services/paxos/ready.h"
#include "services/paxos/record.h"

namespace synod::paxos {

struct ReplicaOptions {
  NodeId self;

  // Timeouts in ticks. The driver defines the length of a tick.
  int heartbeat_ticks = 1;
  int election_ticks = 10;  // The actual timeout is random, from 1 to 1.5 times this value.
  // A leader steps down if a log sync takes longer than this, unless the other voters are slow too.
  int log_stall_ticks = 20;
  // A leader transfers leadership if its log syncs keep taking at least this long and a quorum of
  // other voters is much faster.
  int slow_sync_ticks = 4;
  uint32_t leader_priority = kDefaultLeaderPriority;  // See leader_placement.h.

  // The pipelining window (α in Paxos Made Simple). The leader proposes at most this many slots
  // beyond the chosen prefix of the log. A configuration chosen in slot N takes effect in slot N +
  // window. The window must be the same on all members and must never change.
  size_t window = 128;
  size_t window_bytes = 32 << 20;       // Limit on the total size of in-flight values.
  size_t max_promise_bytes = 8 << 20;   // Limit on the size of the values in one Promise.
  size_t max_batch_bytes = 256 << 10;   // Limit per slot. A larger command gets its own slot.
  size_t max_pending_bytes = 64 << 20;  // Above this queue size, Propose() returns kOverloaded.
  size_t max_pending_reads = 4096;      // Above this many reads, Read() returns kOverloaded.

  // Returns true for the payload of a command that must be the first in its slot.
  bool (*starts_slot)(absl::string_view payload) = nullptr;

  // Seed for election timeouts and nonces. Must differ between nodes and between restarts.
  uint64_t seed = 1;

  // Proposed as the cluster UUID if this replica becomes the leader before a UUID has been chosen.
  ClusterUuid candidate_uuid = {};

  std::shared_ptr<ElectionObserver> observer = std::make_shared<ElectionObserver>();  // Not null.
};

enum class Admission {
  kAdmitted,    // In progress, but not guaranteed to be chosen.
  kNoLeader,    // There is no leader, or a transfer is in progress. Nothing was sent.
  kOverloaded,  // A limit was reached. Nothing was sent.
};

struct ReplicaStatus {
  Role role = Role::kFollower;
  Ballot promised;
  Ballot leader_ballot;           // The current leader's ballot, or Ballot() if there is no leader.
  NodeId leader;                  // NodeId() if there is no leader.
  bool leader_serving = false;    // Leader, and ready to serve (see Proposer::barrier()).
  bool accepts_commands = false;  // Propose() would not return kNoLeader.
  Slot chosen_through;
  int ticks_since_quorum_contact = 0;  // On a follower, ticks since contact with the leader.
  uint64_t slow_log_transfers = 0;  // Leadership transfers started because the local log was slow.
  uint64_t priority_transfers = 0;  // Those started because a voter has a higher priority.

  bool may_vote = false;  // This node may vote (see incarnations.h).
  bool wiped = false;     // This node's log was wiped or replaced. The node must stop.
  bool removed = false;   // This node was removed and is no longer needed. It may shut down.
  // The latest chosen configuration, which may not be in effect yet. Null until a joining node has
  // installed its first snapshot.
  Slot configuration_slot;
  std::shared_ptr<const Configuration> configuration;
  // The slot of the latest configuration that is known to be sealed. A configuration is sealed once
  // a quorum of its voters has durably recorded that all slots of earlier configurations are
  // chosen. The members that it removed may then shut down.
  Slot sealed_slot;
};

// The leader's view of another member.
struct MemberProgress {
  NodeId id;
  uint64_t incarnation = 0;  // ID of the member's log, or 0 before its first heartbeat reply.
  Slot chosen_through;
  int ticks_since_contact = 0;
  // The member is responsive, is not catching up, and has all values that were chosen an election
  // timeout ago.
  bool follows_live_log = false;
  // These fields are from the member's last HeartbeatReply.
  uint64_t sync_ticks = 0;
  uint32_t leader_priority = kDefaultLeaderPriority;
  bool is_fit_to_lead = false;
};

class Replica {
 public:
  // Creates a replica. The first Ready redelivers the values in `recovered.chosen`, up to the first
  // missing slot.
  static std::unique_ptr<Replica> New(ReplicaOptions options, RecoveredState recovered);

  virtual ~Replica() = default;

  // Processes a message addressed to this node. The sender need not be a known member, because it
  // may have joined recently. However, only votes from members are counted.
  virtual void Step(Message message) = 0;

  // Advances the logical clock by one tick.
  virtual void Tick() = 0;

  // Reports that the process of `peer` has probably died, because its connection was closed and
  // could not be reestablished. If `peer` is the leader, this node stops following it and starts a
  // pre-vote without waiting for the election timeout. A false report is harmless. The nodes that
  // still follow the leader deny the pre-vote, and the leader's next Heartbeat or Accept makes this
  // node follow it again.
  virtual void OnPeerDown(NodeId peer) = 0;

  // Queues a command to be proposed or forwarded to the leader. The outcome is known only when the
  // command appears in a chosen value. If the leader fails, an admitted command may be lost or may
  // still be chosen later.
  //
  // Configuration changes are proposed like any other command. A change is validated when it is
  // chosen (see ConfigurationHistory::Choose). The leader then fills the window with no-ops so that
  // the change takes effect promptly. A leader that is not a voter in the new configuration
  // transfers its leadership.
  virtual Admission Propose(Command command) = 0;

  // Sets whether new commands, including forwarded ones, are rejected with kOverloaded.
  virtual void SetRejectCommands(bool reject) = 0;

  // Sets whether this node is healthy and connected to a quorum. If not, it receives no leadership
  // because of its priority. It may still win an election.
  virtual void SetFitToLead(bool is_fit) = 0;

  // Transfers leadership to `to`. All members stop accepting commands for up to one election
  // timeout. To avoid losing commands, the leader waits for all earlier commands to be chosen
  // before it sends TakeOver, which tells `to` to start an election. It waits at most half an
  // election timeout. Does nothing unless this node is the leader and `to` is another voter.
  virtual void TransferLeadership(NodeId to) = 0;

  // Starts a linearizable read (the read index of Ongaro 2014, section 6.4, adapted to ballots).
  // Ready::reads later reports the slot that must be applied before the read is served. Without a
  // quorum, the report may never arrive. The driver can then abandon the read with CancelReads().
  virtual Admission Read(uint64_t read_id) = 0;

  // Cancels all outstanding reads.
  virtual void CancelReads() = 0;

  // Reports that all records through `token` are durable.
  virtual void OnPersisted(PersistToken token) = 0;

  // Reports that the storage engine has durably applied all slots through `durable_slot`.
  virtual void OnApplied(Slot durable_slot) = 0;

  // These methods report the result of a fetch requested in Ready::snapshot_fetch.
  //
  // OnSnapshotInstalled() reports that the storage engine durably holds the state as of `slot`.
  // `configurations` is the configuration history as of that slot. The log must have been durably
  // truncated through `slot` before the engine was modified. OnSnapshotFetchFailed() allows the
  // replica to accept another SnapshotOffer.
  virtual void OnSnapshotInstalled(Slot slot, ConfigurationHistory configurations) = 0;
  virtual void OnSnapshotFetchFailed() = 0;

  virtual bool HasReady() const = 0;
  virtual Ready TakeReady() = 0;

  virtual ReplicaStatus status() const = 0;
  // Returns the progress of the other members, sorted by ID. Empty unless this node is the leader.
  virtual std::vector<MemberProgress> progress() const = 0;

  // Returns the highest slot known to be durably applied on every member. The log may be truncated
  // through this slot. Returns Slot() until all members have reported their progress.
  virtual Slot truncated_through() const = 0;
};

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_REPLICA_H_
