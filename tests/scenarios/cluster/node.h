// A cluster member for tests, consisting of a real replication group (services/replication/group)
// and a log on an in-memory disk. The group's background workers run on the test thread. After each
// operation on the node, they run until they are idle. A test can block the worker that writes the
// log. The clock advances only when the test advances it. The state machine merely records the
// values that are applied to it.
//
// Not thread-safe.
#ifndef SYNOD_TESTS_SCENARIOS_CLUSTER_NODE_H_
#define SYNOD_TESTS_SCENARIOS_CLUSTER_NODE_H_

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/types/span.h"
#include "common/base/ids.h"
#include "common/base/monotonic_time.h"
#include "services/paxos/replica.h"
#include "services/replication/group/group.h"
#include "services/storage/log/acceptor_log.h"
#include "tests/scenarios/cluster/network.h"
#include "tests/scenarios/cluster/transcript.h"
#include "tests/support/disk/fault_env.h"
#include "tests/support/manual_clock.h"
#include "tests/support/manual_workers.h"

namespace synod::scenarios {

inline constexpr ClusterId kCluster{1};
inline constexpr char kLogDir[] = "log";

// Returns a node's incarnation, which is the unique ID of its log. `disk_generation` starts at 1
// and increases each time the disk is wiped. For example, n2 has incarnation 102 initially and 202
// after its disk is wiped.
constexpr uint64_t IncarnationOf(NodeId node, uint64_t disk_generation = 1) {
  return 100 * disk_generation + node.value();
}
storage::AcceptorLogOptions LogOptionsOf(NodeId node, uint64_t disk_generation = 1);

class Node final : private group::Host {
 public:
  struct Options {
    NodeId id;
    paxos::ConfigurationHistory initial_configuration{};  // empty for a joining node
    std::vector<NodeId> contacts{};                       // peers to contact when joining
    bool may_vote = false;  // if true, the node skips the bootstrap handshake
    size_t window = 0;      // the pipelining window α, in slots (see docs/internals/protocol.md)
    // Injects a bug: recovery acts as if unreadable records had never been written.
    bool ignore_lost_votes = false;
    // Overload thresholds (see group::Driver::Options).
    size_t reject_commands_backlog_bytes = 32 << 20;
    size_t drop_messages_backlog_bytes = 128 << 20;
    // If set, replaces the default state machine, which only records values. Must outlive the node.
    group::AppliedState* state = nullptr;
  };
  // All dependencies must outlive the node.
  struct Deps {
    Transcript& transcript;
    Network& network;
    const std::map<NodeId, std::unique_ptr<Node>>& nodes;
  };
  // The contents of the state machine. The node keeps an in-memory copy and a durable copy. Only
  // the durable copy survives a crash.
  struct State {
    Slot slot;
    paxos::ConfigurationHistory configurations;
    std::map<Slot, paxos::Value> values;
  };

  Node(Options options, Deps deps);
  ~Node() override;

  // Starts the node and recovers its state from the disk. On error, the node stays down.
  absl::Status Start();
  // Simulates kill -9. Unsynced data is lost.
  void Crash();
  // Wipe() gives a crashed node an empty disk. LoseState() deletes only the durable copy of the
  // state machine and keeps the log.
  void Wipe();
  void LoseState() { durable_state_ = {Slot(), options_.initial_configuration, {}}; }
  // Sets the disk and durable state of a node that has never been started.
  void Restore(std::unique_ptr<storage::FaultEnv> disk, State state);
  // Returns true before Start(), after a failed Start(), and after a crash.
  bool is_down() const { return group_ == nullptr; }

  // A paused node receives no ticks, and messages to it stay queued.
  void SetPaused(bool paused) { paused_ = paused; }
  bool paused() const { return paused_; }

  // Blocks or unblocks log writes. While writes are blocked, no log record becomes durable.
  void SetLogBlocked(bool blocked);

  // The methods below require the node to be running.

  void Tick();
  void Step(paxos::Message message);
  void Propose(const std::string& payload, paxos::CommandKind kind = paxos::CommandKind::kRequest);
  void Read(uint64_t read_id);
  void TransferLeadership(NodeId to);
  void OnPeerDown(NodeId peer);
  // Makes the state durable. The group notices the new durable state on the next tick.
  void Flush() { durable_state_ = state_; }
  // Calls Flush() and truncates the log up to and including the applied slot.
  void TruncateLog();

  // Sets a callback for Host::OnResults().
  void SetResultsCallback(std::function<void(absl::Span<const kv::Result>)> callback) {
    results_callback_ = std::move(callback);
  }

  group::Group& group() { return *group_; }
  paxos::ReplicaStatus status() const { return core_->status(); }
  std::vector<paxos::MemberProgress> progress() const { return core_->progress(); }
  const storage::AcceptorLog& log() const { return *log_; }
  const State& state() const { return state_; }
  // Returns the applied commands as text, omitting no-ops.
  std::string FormatState() const;

  storage::FaultEnv& disk() { return *disk_; }
  // Allows a test to run only some of the workers.
  testing::ManualWorkers& workers() { return workers_; }
  testing::ManualClock& clock() { return clock_; }
  NodeId id() const { return options_.id; }

 private:
  class ReportingReplica;  // wraps the Paxos replica and reports its actions to the transcript
  class RecordingStateMachine;

  void MakeGroup(paxos::RecoveredState recovered);
  std::shared_ptr<group::State> NewState();

  // Callbacks from the group.
  void Apply(Slot slot);
  void Send(std::vector<paxos::Message> messages) override;
  void FetchSnapshot(const paxos::SnapshotFetch& fetch) override;
  void OnStatus(const paxos::ReplicaStatus&, MonotonicTime) override {}
  void OnProgress(std::vector<paxos::MemberProgress>) override {}
  void OnResults(absl::Span<const kv::Result> results) override {
    if (results_callback_) results_callback_(results);
  }
  void OnApplied() override {}
  void OnConfigurationChanged(const paxos::ConfigurationHistory&) override {}
  void OnWiped() override {}  // a real node would exit
  void OnRemoved() override {}
  void OnLogFailure(absl::string_view operation, const absl::Status& error) override;
  void OnStateFailure(const group::State&, absl::string_view, const absl::Status&) override;

  void InstallSnapshot(NodeId from, State snapshot);
  void ReportChanges();  // writes changes in the replica's status to the transcript
  void Report(Level level, const std::string& text);

  const Options options_;
  const Deps deps_;
  std::function<void(absl::Span<const kv::Result>)> results_callback_;
  std::unique_ptr<storage::FaultEnv> disk_ = std::make_unique<storage::FaultEnv>();
  State durable_state_;
  uint64_t boot_count_ = 0;
  uint64_t disk_generation_ = 1;
  uint64_t last_command_sequence_ = 0;
  bool paused_ = false;
  testing::ManualClock clock_;
  testing::ManualWorkers workers_{&clock_};

  // Volatile state, reset on restart.
  State state_;
  std::map<Slot, paxos::Value> unapplied_values_;  // chosen but not yet applied
  paxos::ReplicaStatus reported_status_;           // last status written to the transcript
  group::AppliedState applied_state_{nullptr};
  std::unique_ptr<storage::AcceptorLog> log_;
  paxos::Replica* core_ = nullptr;  // owned by group_
  std::unique_ptr<group::Group> group_;
};

}  // namespace synod::scenarios

#endif  // SYNOD_TESTS_SCENARIOS_CLUSTER_NODE_H_
