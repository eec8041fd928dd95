// The driver owns the consensus core. It feeds the core with clock ticks and the contents of the
// inbox. The core returns a list of work to do (paxos/ready.h). The driver does some of this work
// itself and hands the rest to the other pipeline stages.
//
// While there is no leader, commands and reads wait for up to three election timeouts, so that
// clients see an election as a delay rather than an error. Once the node has been leaderless for
// that long, the waiting requests fail, and new ones are rejected until a leader is known again.
//
// The driver also performs admission control. When the backlog of the log or the state machine
// grows too large, the driver rejects both local and forwarded commands. If the backlog reaches a
// second, higher threshold, the driver also drops peer messages that carry values.
//
// Thread safety: not thread-safe. The driver runs on a single worker.
#ifndef SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_DRIVER_H_
#define SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_DRIVER_H_

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>

#include "absl/time/time.h"
#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/base/monotonic_time.h"
#include "common/log/logger.h"
#include "services/paxos/replica.h"
#include "services/replication/group/pipeline/applier.h"
#include "services/replication/group/pipeline/host.h"
#include "services/replication/group/pipeline/inbox.h"
#include "services/replication/group/pipeline/leader_tasks.h"
#include "services/replication/group/pipeline/log_retention.h"
#include "services/replication/group/pipeline/log_writer.h"
#include "services/replication/group/requests/pending_table.h"
#include "services/replication/group/requests/read_batcher.h"
#include "services/replication/group/requests/timeline.h"
#include "services/replication/group/runtime/metrics.h"

namespace synod::group {

// Converts durations to the logical ticks of the consensus core.
//
// A tick is a quarter of the heartbeat interval, so that randomized election timeouts have many
// distinct values. A follower draws its timeout from [1, 1.5) * election_ticks (replica.h).
// election_ticks is two thirds of --election-timeout, so a randomized timeout never exceeds the
// value of that flag.
//
// With etcd's defaults (100 ms and 1000 ms), a tick lasts 25 ms, and a silent leader is detected
// after 0.65 to 0.98 s. If the leader's process dies, its followers start their pre-votes without
// waiting for this timeout, one tick apart (see Replica::OnPeerDown()).
class Ticks {
 public:
  static constexpr int kTicksPerHeartbeat = 4;

  // Precondition: election_timeout is at least five times heartbeat_interval.
  Ticks(absl::Duration heartbeat_interval, absl::Duration election_timeout)
      : tick_(heartbeat_interval / kTicksPerHeartbeat),
        election_ticks_(static_cast<int>(2 * election_timeout / (3 * tick_))),
        max_election_ticks_(static_cast<int>(election_timeout / tick_)) {}

  // Sets the tick duration and the election timeout in ticks directly.
  Ticks(absl::Duration tick, int election_ticks)
      : tick_(tick), election_ticks_(election_ticks), max_election_ticks_(3 * election_ticks / 2) {}

  absl::Duration tick() const { return tick_; }
  int election_ticks() const { return election_ticks_; }

  void ApplyTo(paxos::ReplicaOptions& options) const {
    options.heartbeat_ticks = kTicksPerHeartbeat;
    options.election_ticks = election_ticks_;
    options.log_stall_ticks = max_election_ticks_;
    options.slow_sync_ticks = kTicksPerHeartbeat;
  }

  // Returns the number of ticks that are due between `last_tick_time` and `now`, and advances
  // `last_tick_time` accordingly. The result is capped at half an election timeout. After a long
  // pause (for example, if the process was suspended), the core can therefore handle queued peer
  // messages before its election timer expires.
  int TakeDueTicks(MonotonicTime now, MonotonicTime& last_tick_time) const {
    if (now - last_tick_time < tick_) return 0;  // Fast path that avoids an expensive division.
    const auto due_ticks = (now - last_tick_time) / tick_;
    last_tick_time += due_ticks * tick_;
    return static_cast<int>(std::min<int64_t>(due_ticks, election_ticks_ / 2));
  }

 private:
  absl::Duration tick_;
  int election_ticks_;
  int max_election_ticks_;  // Upper bound of the randomized election timeout.
};

struct LogUsage {
  Slot truncated_through;  // The log holds the slots in (truncated_through, chosen_through].
  Slot chosen_through;
  uint64_t bytes = 0;
};

// Computes the truncation point for a log that exceeds its size limit. Members normally retain the
// slots that a lagging member still needs. Without a limit, one member being down would eventually
// fill the disks of the others. A member that needs truncated slots catches up from a snapshot
// instead.
//
// Returns the slot up to which the log must be truncated to shrink it to about half of `max_bytes`.
// The estimate assumes that all slots have the same size. Returns `usage.truncated_through` if the
// log is within the limit.
inline Slot TruncationSlotForLimit(const LogUsage& usage, uint64_t max_bytes) {
  if (usage.bytes <= max_bytes || usage.chosen_through <= usage.truncated_through) {
    return usage.truncated_through;
  }
  const uint64_t slots = usage.chosen_through - usage.truncated_through;
  // Use floating point because slots * bytes can overflow 64 bits.
  const double retained_fraction =
      static_cast<double>(max_bytes) / 2 / static_cast<double>(usage.bytes);
  return usage.truncated_through +
         (slots - static_cast<uint64_t>(static_cast<double>(slots) * retained_fraction));
}

class Driver {
 public:
  struct Options {
    Ticks ticks;
    absl::Duration no_leader_timeout;  // How long clients wait for a leader.
    // A log that exceeds this limit is truncated to about half the limit, even if an offline member
    // still needs the truncated slots. See LogRetention for members that are catching up.
    uint64_t max_log_bytes = 1 << 30;
    size_t max_waiting_bytes = 16 << 20;  // Size limit for commands that wait for a leader.

    // Overload thresholds. Each is compared with the log writer's backlog or the applier's backlog,
    // whichever is larger. Heartbeats and votes are never dropped.
    size_t reject_commands_backlog_bytes = 32 << 20;
    size_t drop_messages_backlog_bytes = 128 << 20;
  };

  // All dependencies must outlive the driver.
  struct Deps {
    Inbox* inbox;
    PendingTable* pending;
    ReadBatcher* reads;
    LeaderTasks* leader_tasks;
    LogWriter* log;
    Applier* applier;
    Host* host;
    GroupMetrics* metrics;
    Logger* logger;
    const Clock* clock;
    Timeline* timeline;
  };

  // `truncated_through` is the last slot that has been truncated from the log.
  Driver(Options options, const Deps& deps, std::unique_ptr<paxos::Replica> core,
         Slot truncated_through);

  absl::Duration RunOnce();  // Runs one iteration. Returns how long the worker may sleep.

  // Truncates the log through `slot` once the slot is durably applied, even if an offline member
  // still needs it. Thread-safe.
  void RequestTruncation(Slot slot) { requested_truncation_.store(slot.value()); }

  LogRetention& log_retention() { return log_retention_; }  // Thread-safe.
  // Returns the total size of the values that were chosen since startup. Thread-safe.
  uint64_t chosen_bytes() const { return chosen_bytes_.load(std::memory_order_relaxed); }

 private:
  void ProcessInputs(Inputs& inputs, MonotonicTime now);
  size_t BacklogBytes() const;
  size_t BacklogLimit(const paxos::Message& message) const;
  void UpdateLeader(const paxos::ReplicaStatus& status);
  void Tick(MonotonicTime now);
  void ProcessReady(MonotonicTime now);
  void ProcessStatus(MonotonicTime now);

  void Propose(paxos::Command command);
  void ProposeWaitingCommands();
  void StartReads(MonotonicTime now);
  void CheckNoLeaderTimeout(MonotonicTime now);
  void OnNewLeader(const paxos::ReplicaStatus& status, MonotonicTime now);
  void TruncateLog(const paxos::ReplicaStatus& status, MonotonicTime now);
  void CheckWipedOrRemoved(const paxos::ReplicaStatus& status);  // Wiped: the node lost its log.
  void UpdateGauges(const paxos::ReplicaStatus& status, absl::Duration time_since_contact);

  const Options options_;
  const Deps deps_;
  const std::unique_ptr<paxos::Replica> core_;
  Slot truncated_through_;  // Last slot truncated from the log.
  Inputs inputs_;           // Reused to avoid allocations.
  LogRetention log_retention_{options_.max_log_bytes, truncated_through_};
  std::atomic<uint64_t> chosen_bytes_ = 0;
  std::atomic<uint64_t> requested_truncation_ = 0;

  MonotonicTime last_tick_time_;
  bool ticked_ = false;            // The core was ticked in the current iteration.
  bool accepts_commands_ = false;  // Cached copy of ReplicaStatus::accepts_commands.
  Slot durable_applied_slot_;      // Last slot whose applied state is on disk.
  bool failed_ = false;            // A value was damaged in memory.
  bool stop_requested_ = false;    // Host::OnWiped() or Host::OnRemoved() has been called.

  paxos::ReplicaStatus last_status_;  // Status in the previous iteration.
  paxos::Ballot last_leader_ballot_;  // Ballot of the last known leader.
  MonotonicTime leaderless_since_;    // Valid only while no leader is known.
  bool no_leader_timeout_expired_ = false;
  uint64_t last_proposed_sequence_ = 0;  // Highest sequence number that the core admitted.
  paxos::Ballot proposal_ballot_;        // Ballot of the leader that receives proposals.
  // Sequence number of the last command that was sent to a previous leader.
  uint64_t last_sequence_to_old_leader_ = 0;

  std::deque<paxos::Command> waiting_commands_;  // Commands waiting for a leader.
  size_t waiting_bytes_ = 0;
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_DRIVER_H_
