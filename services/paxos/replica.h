// One replica of one Paxos group: acceptor, proposer, learner, election and read index tied
// together. A pure function of its inputs: no clock, thread, socket, disk, log line or hidden
// randomness. The same code runs in production and in the simulator.
//
// Use: feed inputs (Step, Tick, Propose, Read, Persisted, Applied), then TakeReady and carry it out
// (ready.h). Inputs may be fed while the effects of earlier Readys are still under way.
//
// Thread-safety: none; one thread owns it.
#ifndef SYNOD_SERVICES_PAXOS_REPLICA_H_
#define SYNOD_SERVICES_PAXOS_REPLICA_H_

#include <cstddef>
#include <cstdint>
#include <memory>
#include <vector>

#include "common/base/cluster_uuid.h"
#include "common/base/ids.h"
#include "services/paxos/ballot.h"
#include "services/paxos/configuration.h"
#include "services/paxos/election.h"
#include "services/paxos/message.h"
#include "services/paxos/ready.h"
#include "services/paxos/record.h"

namespace synod::paxos {

struct ReplicaOptions {
  GroupId group{1};
  NodeId self;

  // In ticks; the driver says how long a tick is.
  int heartbeat_ticks = 1;
  int election_ticks = 10;   // a follower's patience is drawn from [1, 1.5) times this
  int log_stall_ticks = 20;  // a leader whose own log takes longer than this steps down

  // α: slots proposed beyond the chosen watermark, and between the choice of a configuration and
  // its first slot. The same on all members, for ever.
  size_t window = 128;
  size_t window_bytes = 32 << 20;       // of values in flight
  size_t max_promise_bytes = 8 << 20;   // of values in one promise; what is left is asked for
  size_t max_batch_bytes = 256 << 10;   // per slot; one larger command has a slot of its own
  size_t max_pending_bytes = 64 << 20;  // commands waiting for a slot; beyond it, kOverloaded
  size_t max_pending_reads = 4096;      // reads waiting for a round; beyond it, kOverloaded

  // For election timeouts and the nonces of this life: different on each node and in each life.
  uint64_t seed = 1;

  // Proposed as the cluster's UUID if this replica leads before one has been chosen.
  ClusterUuid candidate_uuid = {};
};

enum class Admission {
  kAdmitted,    // under way; not a promise that it will be chosen
  kNoLeader,    // nobody to hand it to, or the leader is about to change; nothing was sent
  kOverloaded,  // a bound is reached; nothing was sent
};

struct ReplicaStatus {
  Role role = Role::kFollower;
  Ballot promised;
  Ballot leader_ballot;  // of the leader this replica follows or is; Ballot() when there is none
  NodeId leader;         // NodeId() when there is none
  bool leader_serving = false;    // leading, with a slot of its own ballot chosen
  bool accepts_commands = false;  // Propose would not say kNoLeader
  Slot chosen_through;
  int ticks_since_quorum_contact = 0;  // leader: of a quorum; follower: of its leader

  bool may_vote = false;  // the log may vote (incarnations.h)
  bool wiped = false;     // others know this node by another log: stop, it must not take part
  bool removed = false;   // not a member any more, and nobody needs this node's log: it may go
  // The newest one chosen, in force or not yet; null before a joining node has its first snapshot.
  Slot configuration_slot;
  std::shared_ptr<const Configuration> configuration;
  // The newest configuration that needs no former member, as far as this node has heard.
  Slot sealed;
};

// What a leader knows of another member.
struct MemberProgress {
  NodeId id;
  uint64_t incarnation = 0;  // of its log; 0 until it has answered a heartbeat
  Slot chosen_through;
  int ticks_since_contact = 0;
};

class Replica {
 public:
  // `recovered.chosen` is handed out again in the first Ready, up to its first gap.
  static std::unique_ptr<Replica> New(ReplicaOptions options, RecoveredState recovered);

  virtual ~Replica() = default;

  // A message of this group addressed to this node, from any node of the cluster: one that this
  // replica has not heard of may have joined since. Only members' votes are counted.
  virtual void Step(Message message) = 0;

  // One unit of the injected time has passed.
  virtual void Tick() = 0;

  // Queues a command, or forwards it to the leader. The outcome shows when (if) it is in a chosen
  // value; a command admitted by a leader that falls may be lost or may be chosen later.
  //
  // A change of configuration is a command like any other. Whether it takes effect shows when it is
  // chosen (ConfigurationHistory::Choose); a leader fills the window with no-ops so that it soon
  // governs, and a leader that it leaves out transfers leadership.
  virtual Admission Propose(Command command) = 0;

  // From now on commands are refused as kOverloaded, those that others forward to this node, too;
  // or no more.
  virtual void SetRejectCommands(bool reject) = 0;

  // Asks `to` to lead in this node's stead, and for an election timeout at most takes no commands,
  // nor do the others. `to` is asked when the commands that were there before are chosen, so that
  // nobody's is lost with this leadership; or when that has taken half of this time. No effect when
  // this node does not lead or `to` is no other voter.
  virtual void TransferLeadership(NodeId to) = 0;

  // Asks for a slot at which a read that starts now is linearizable (Ongaro 2014, section 6.4,
  // "read index", here for ballots). It appears in Ready::reads; it may never do so when there is
  // no quorum, and the driver gives up on it by CancelReads.
  virtual Admission Read(uint64_t read_id) = 0;

  // Forgets all reads that have not been answered yet.
  virtual void CancelReads() = 0;

  // Everything up to this token is durable.
  virtual void Persisted(PersistToken token) = 0;

  // The state engine holds everything through this slot, and would after a crash.
  virtual void Applied(Slot durable) = 0;

  // Ends Ready::snapshot_fetch. Installed: the state engine holds, durably, everything through
  // `slot`, where `configurations` are in force, and the log has been truncated through it, durably
  // and before the engine changed. FetchFailed: another offer is welcome.
  virtual void Installed(Slot slot, ConfigurationHistory configurations) = 0;
  virtual void FetchFailed() = 0;

  virtual bool HasReady() const = 0;
  virtual Ready TakeReady() = 0;

  virtual ReplicaStatus status() const = 0;
  // Of the other members, ascending by id; empty unless this node leads.
  virtual std::vector<MemberProgress> progress() const = 0;

  // The highest slot that every member has durably applied, as far as known: the log may be
  // truncated through it. Slot() until all members have been heard.
  virtual Slot truncated_through() const = 0;

 protected:
  class Core;  // replica_core.h
};

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_REPLICA_H_
