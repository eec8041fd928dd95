// The driver owns the consensus core: it feeds it what is in the inbox and the passing of time, and
// carries out what the core wants done (paxos/ready.h), or hands it to those who do.
//
// It also decides what clients' commands and reads do without a leader. For up to three election
// timeouts they wait for one, so that an election is a pause and not an error; after that they fail
// at once, until a leader is known again.
//
// Overload is refused where work enters: while the log or the state machine are far behind,
// commands are refused, those that other nodes forward, too; while they are very far behind, peers'
// messages are dropped as well.
//
// Thread-safety: one worker takes its turns.
#ifndef SYNOD_SERVICES_GROUP_DRIVER_H_
#define SYNOD_SERVICES_GROUP_DRIVER_H_

#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>

#include "common/base/clock.h"
#include "common/log/logger.h"
#include "services/group/apply/applier.h"
#include "services/group/host.h"
#include "services/group/inbox.h"
#include "services/group/leader/leader_tasks.h"
#include "services/group/log_writer.h"
#include "services/group/metrics.h"
#include "services/group/requests/pending_table.h"
#include "services/group/requests/read_batcher.h"
#include "services/group/ticks.h"
#include "services/paxos/replica.h"

namespace synod::group {

class Driver {
 public:
  struct Options {
    GroupId group;
    Ticks ticks;
    absl::Duration no_leader_timeout;  // how long clients wait for a leader
    uint64_t max_log_bytes = 1 << 30;  // beyond it, half goes though a member may still need it
    size_t max_waiting_bytes = 16 << 20;

    // Of the larger of the two backlogs. Above the first, commands are refused; above the second,
    // values of peers are dropped. Heartbeats and votes always get through.
    size_t reject_commands_above = 32 << 20;
    size_t drop_messages_above = 128 << 20;
  };

  // Outlive the driver.
  struct Deps {
    Inbox* inbox;
    PendingTable* pending;
    ReadBatcher* reads;
    LeaderTasks* leader_tasks;
    LogWriter* log;
    LogWriter::Client* log_client;  // what had to wait for the log
    Applier* applier;
    Host* host;
    GroupMetrics* metrics;
    Logger* logger;
    const Clock* clock;
  };

  // `truncated_through`: through where the log has been truncated.
  Driver(Options options, const Deps& deps, std::unique_ptr<paxos::Replica> core,
         Slot truncated_through);

  absl::Duration RunOnce();

 private:
  void ProcessInputs(Inputs& inputs);
  size_t Backlog() const;
  size_t BacklogLimit(const paxos::Message& message) const;
  void UpdateLeader();
  void Tick(absl::Duration now);
  void ProcessReady();
  void ProcessStatus(absl::Duration now);

  void Propose(paxos::Command command);
  void ProposeWaiting();
  void StartReads();
  void CheckNoLeaderTimeout(absl::Duration now);
  void OnNewLeader(const paxos::ReplicaStatus& status, absl::Duration now);
  void TruncateLog(const paxos::ReplicaStatus& status);
  void CheckWipedOrRemoved(const paxos::ReplicaStatus& status);
  void UpdateGauges(const paxos::ReplicaStatus& status, absl::Duration contact_age);

  const Options options_;
  const Deps deps_;
  const std::unique_ptr<paxos::Replica> core_;
  Slot truncated_through_;  // of the log
  Inputs inputs_;           // kept for its room

  absl::Duration last_tick_;
  bool ticked_ = false;
  bool accepts_commands_ = false;  // the core, after the last messages and ticks
  Slot durable_applied_;
  bool stop_requested_ = false;  // the host has been told to stop

  paxos::ReplicaStatus last_status_;   // at the last look
  paxos::Ballot last_leader_;          // the last leader known
  absl::Duration leaderless_since_;    // meaningful while no leader is known
  bool leaderless_timed_out_ = false;  // clients have been given up on since then
  uint64_t last_proposed_ = 0;         // highest sequence given to the core
  paxos::Ballot proposal_ballot_;      // the leader that commands are given to
  // Highest sequence given to an earlier one.
  uint64_t last_proposed_to_old_leader_ = 0;

  std::deque<paxos::Command> waiting_;  // for a leader
  size_t waiting_bytes_ = 0;
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_DRIVER_H_
