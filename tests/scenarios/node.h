// One member of a cluster in a test: a real group (services/group) and its log on a disk in memory.
// Its workers take their turns on the test's thread until there is nothing left to do, unless its
// log is held; its clock moves by ticks. The state machine remembers the values that it was given.
//
// Thread-safety: none.
#ifndef SYNOD_TESTS_SCENARIOS_NODE_H_
#define SYNOD_TESTS_SCENARIOS_NODE_H_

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
#include "services/group/group.h"
#include "services/paxos/replica.h"
#include "services/storage/log/acceptor_log.h"
#include "tests/scenarios/network.h"
#include "tests/scenarios/transcript.h"
#include "tests/support/manual_clock.h"
#include "tests/support/manual_workers.h"
#include "tests/unit/storage/support/fault_env.h"

namespace synod::scenarios {

inline constexpr GroupId kGroup{1};
inline constexpr ClusterId kCluster{1};
inline constexpr char kLogDir[] = "log";

// Of the first log of a node, or of the one that took its place when the disk was wiped: 102 and
// 202 are those of n2.
constexpr uint64_t IncarnationOf(NodeId node, uint64_t disk = 1) {
  return 100 * disk + node.value();
}
storage::AcceptorLogOptions LogOptionsOf(NodeId node, uint64_t disk = 1);

class Node final : private group::Host {
 public:
  struct Options {
    NodeId id;
    paxos::ConfigurationHistory initial_configuration{};  // empty for a node that joins
    std::vector<NodeId> contacts{};                       // that it asks
    bool may_vote = false;  // its log is one of a cluster that was born before
    size_t window = 0;
    // An injected bug: recovery takes what the log cannot read for never written.
    bool ignore_lost_votes = false;
    // Of group::Driver::Options.
    size_t reject_commands_above = 32 << 20;
    size_t drop_messages_above = 128 << 20;
    // In place of the one that remembers the values. It outlives the node.
    group::AppliedState* state = nullptr;
  };
  // All outlive it.
  struct Deps {
    Transcript& transcript;
    Network& network;
    const std::map<NodeId, std::unique_ptr<Node>>& nodes;
  };
  // A state machine's; the durable one survives a crash.
  struct State {
    Slot slot;
    paxos::ConfigurationHistory configurations;
    std::map<Slot, paxos::Value> values;
  };

  Node(Options options, Deps deps);
  ~Node() override;

  // Recovers from what the disk holds. On an error it stays down.
  absl::Status Start();
  // kill -9: what no sync has covered is gone.
  void Crash();
  // A crashed node gets an empty disk, or loses its durable state alone.
  void Wipe();
  void LoseState() { durable_ = {Slot(), options_.initial_configuration, {}}; }
  // One that was never started gets this disk and state.
  void Restore(std::unique_ptr<storage::FaultEnv> disk, State state);
  // It was never started, crashed, or refused to start.
  bool down() const { return group_ == nullptr; }

  // Takes no ticks and no messages. Both wait.
  void Pause(bool paused) { paused_ = paused; }
  bool paused() const { return paused_; }

  // A held log makes nothing durable; what waits for it waits.
  void HoldLog(bool held);

  // Below, precondition: not down.

  void Tick();
  void Step(paxos::Message message);
  void Propose(const std::string& payload, paxos::CommandKind kind = paxos::CommandKind::kRequest);
  void Read(uint64_t read_id);
  void TransferLeadership(NodeId to);
  // Makes the state durable; the group hears of it at the next tick.
  void Flush() { durable_ = state_; }
  // ... and forgets the log through it.
  void TruncateLog();

  // As Host::OnResults.
  void SetResultsCallback(std::function<void(absl::Span<const kv::Result>)> callback) {
    results_callback_ = std::move(callback);
  }

  group::Group& group() { return *group_; }
  paxos::ReplicaStatus status() const { return core_->status(); }
  std::vector<paxos::MemberProgress> progress() const { return core_->progress(); }
  const storage::AcceptorLog& log() const { return *log_; }
  const State& state() const { return state_; }
  // What was applied, in words, no-ops left out.
  std::string FormatState() const;

  storage::FaultEnv& disk() { return *disk_; }
  // For tests that let only some of them take turns.
  testing::ManualWorkers& workers() { return workers_; }
  testing::ManualClock& clock() { return clock_; }
  NodeId id() const { return options_.id; }

 private:
  class Core;
  class Machine;

  void MakeGroup(paxos::RecoveredState recovered);
  std::shared_ptr<group::State> NewState();

  // What the group does and wants.
  void Apply(Slot slot);
  void Send(std::vector<paxos::Message> messages) override;
  void Fetch(const paxos::SnapshotFetch& fetch) override;
  void OnStatus(const paxos::ReplicaStatus&, absl::Duration) override {}
  void OnProgress(std::vector<paxos::MemberProgress>) override {}
  void OnResults(absl::Span<const kv::Result> results) override {
    if (results_callback_) results_callback_(results);
  }
  void OnApplied() override {}
  void OnConfigured(const paxos::ConfigurationHistory&) override {}
  void OnWiped() override {}  // a process would stop
  void OnRemoved() override {}
  void OnStateFailure(const group::State&, absl::string_view, const absl::Status&) override;

  void Install(NodeId from, State snapshot);
  void ReportChanges();
  void Report(Level level, const std::string& text);

  const Options options_;
  const Deps deps_;
  std::function<void(absl::Span<const kv::Result>)> results_callback_;
  std::unique_ptr<storage::FaultEnv> disk_ = std::make_unique<storage::FaultEnv>();
  State durable_;
  uint64_t boot_count_ = 0;
  uint64_t disks_ = 1;
  uint64_t sequence_ = 0;
  bool paused_ = false;
  testing::ManualClock clock_;
  testing::ManualWorkers workers_{&clock_};

  // Of one life.
  State state_;
  std::map<Slot, paxos::Value> chosen_;   // and not applied yet
  paxos::ReplicaStatus reported_status_;  // as far as the transcript tells
  group::AppliedState applied_{nullptr};
  std::unique_ptr<storage::AcceptorLog> log_;
  std::unique_ptr<group::LogWriter> writer_;
  paxos::Replica* core_ = nullptr;  // the group's
  std::unique_ptr<group::Group> group_;
};

}  // namespace synod::scenarios

#endif  // SYNOD_TESTS_SCENARIOS_NODE_H_
