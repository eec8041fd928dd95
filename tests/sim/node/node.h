// One simulated node: a real group (services/group) with its log and state, whose threads, clock,
// disk and links are simulated.
#ifndef SYNOD_TESTS_SIM_NODE_NODE_H_
#define SYNOD_TESTS_SIM_NODE_NODE_H_

#include <algorithm>
#include <array>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "common/base/random.h"
#include "services/api/locks/candidates.h"
#include "services/group/group.h"
#include "services/group/host.h"
#include "services/group/leader/corruption_checker.h"
#include "services/group/leader/lessor.h"
#include "services/kv/command/command.h"
#include "services/paxos/replica.h"
#include "services/watch/hub.h"
#include "tests/sim/checks/coverage_tracker.h"
#include "tests/sim/checks/lease_checker.h"
#include "tests/sim/checks/observer.h"
#include "tests/sim/clients/history.h"
#include "tests/sim/faults/bug.h"
#include "tests/sim/node/node_storage.h"
#include "tests/sim/node/observed_core.h"
#include "tests/sim/node/snapshot_receiver.h"
#include "tests/sim/node/snapshot_sender.h"
#include "tests/sim/world/network.h"
#include "tests/sim/world/process.h"
#include "tests/sim/world/workers.h"
#include "tests/sim/world/world.h"

namespace synod::sim {

struct SnapshotOptions {
  size_t chunk_bytes = 4096;                                // of a stream
  absl::Duration pace = absl::Microseconds(100);            // mean time between chunks
  absl::Duration idle_timeout = absl::Seconds(30);          // a copy nobody asks for
  absl::Duration stream_timeout = absl::Milliseconds(500);  // with a stream that brings nothing
  absl::Duration read_drain_time = absl::Milliseconds(1);   // mean, on a state that was replaced
};

struct NodeOptions {
  std::vector<NodeId> voters;  // of the first configuration; empty for a node that joins later
  paxos::ReplicaOptions replica;
  group::Applier::Options applier;
  absl::Duration apply_latency = absl::Microseconds(100);  // mean time for one batch
  absl::Duration tick = absl::Milliseconds(50);            // by this node's clock, drift included
  absl::Duration sync_latency = absl::Milliseconds(1);
  absl::Duration ready_delay;  // mean time inputs gather before the driver's turn; zero: none
  absl::Duration request_timeout = absl::Seconds(5);
  absl::Duration corruption_check_interval = absl::Seconds(5);  // of the members' stores
  absl::Duration hash_latency = absl::Milliseconds(50);
  // Of group::Driver::Options.
  uint64_t max_log_bytes = 1 << 30;
  size_t reject_commands_above = 32 << 20;
  size_t drop_messages_above = 128 << 20;
  SnapshotOptions snapshot;
  uint64_t segment_bytes = 64 << 10;
  kv::DedupLimits dedup;
  Bug bug = Bug::kNone;
};

// This node's own, as the product's code is given it.
class NodeClock final : public Clock {
 public:
  // Both outlive it.
  NodeClock(const EventLoop& loop, const absl::Duration& offset) : loop_(loop), offset_(offset) {}
  absl::Duration Monotonic() const override { return loop_.now() + offset_; }
  absl::Time Wall() const override { return absl::UnixEpoch() + Monotonic(); }

 private:
  const EventLoop& loop_;
  const absl::Duration& offset_;
};

class Node final : private group::Host {
 public:
  using WriteDone = std::function<void(WriteReply)>;
  using ReadDone = std::function<void(ReadReply)>;

  // All outlive it.
  struct Deps {
    Network& network;
    Observer& observer;
    CoverageTracker& coverage_tracker;
    const std::vector<std::unique_ptr<Node>>& nodes;  // 1, 2, ...; this one too
    LeaseChecker* leases;                             // null: there are none
  };

  Node(World& world, const Deps& deps, NodeOptions options, Random random);
  ~Node() override;

  NodeId id() const { return options_.replica.self; }

  // The process starts, recovers and takes part after a while.
  void Start();
  // The same if it was up before, is down, and has not retired.
  void Restart() {
    if (started() && !running() && !retired_) Start();
  }
  void Kill();       // kill -9: the kernel keeps what it was given
  void LosePower();  // what was not synced may be lost
  // For good: it has been removed, or must not take part.
  void Retire();
  // Kill it, and give it an empty disk, or an empty state engine. It may start again.
  void Wipe();
  void LoseEngine();
  // Damages the log's files, or the state's and snapshots'; says where, or "".
  std::string CorruptLog(Damage damage, Random random);
  std::string CorruptState(Damage damage, Random random);
  // What comes to pass with a snapshot: a piece of it is given away; the device does what each of
  // the steps of installing it needs.
  enum class SnapshotStage { kSent, kDownloaded, kTruncated, kSwapped };
  static constexpr int kNumSnapshotStages = static_cast<int>(SnapshotStage::kSwapped) + 1;
  // Damages the files that the moment is about; says where, or "".
  std::string CorruptSnapshot(SnapshotStage stage, Damage damage, Random random);
  // Waits for the next such moment; `spring` returns false to wait for one more.
  void SetSnapshotHook(SnapshotStage stage, std::function<bool()> hook) {
    snapshot_hooks_[static_cast<size_t>(stage)] = std::move(hook);
  }
  void Pause();
  void Resume();
  // The node's clock is ahead by that much more.
  void JumpClock(absl::Duration offset) { clock_offset_ += offset; }
  // The applier's next turn, if it begins within `time`, lasts until that is over.
  void StallApply(absl::Duration time) {
    apply_stalled_until_ = std::max(apply_stalled_until_, world_.loop.now() + time);
  }
  // Every sync from now on takes this many times as long.
  void SlowDisk(double factor) { disk_slowdown_ = factor; }
  // When the disk has done what it was asked for at its slow pace.
  absl::Duration disk_busy_until() const { return disk_busy_until_; }

  // Until taken back: writes fail, or there is no space; the process stops when it meets that.
  void SetDiskErrorMode(Disk::ErrorMode mode) { storage_.disk().SetErrorMode(mode); }

  // How long a client of this node waits; from the options at first.
  void SetRequestTimeout(absl::Duration timeout) { request_timeout_ = timeout; }

  // The nodes that a joining node asks for a snapshot.
  void SetContacts(std::vector<NodeId> contacts) { storage_.SetContacts(std::move(contacts)); }
  // Asks the group for this configuration in place of the newest one this node knows.
  void ProposeConfiguration(paxos::Configuration next);
  bool TransferLeadership(NodeId to);
  std::vector<paxos::MemberProgress> Progress() const;

  bool started() const { return process_.boot_id() > 0; }  // ever
  bool retired() const { return retired_; }
  bool wiped() const { return wiped_; }
  // Its log has been damaged, ever, and may have lost votes.
  bool log_corrupted() const { return log_corrupted_; }
  bool running() const { return process_.alive(); }
  // Runs and has recovered.
  bool Joined() const { return process_.alive() && boot_ && boot_->group; }
  // Its log may vote, as far as has become durable.
  bool may_vote() const { return may_vote_; }
  // Fetches or installs a snapshot.
  bool fetching() const { return boot_ && boot_->fetching; }
  bool paused() const { return process_.paused(); }

  // `done` runs once unless the process dies. The command's id, none when the write was refused at
  // once.
  paxos::CommandId Write(kv::Command command, WriteDone done);
  // The answer shows `min_revision` or a later one (api/call.h).
  void Read(const kv::RangeRequest& request, kv::Revision min_revision, ReadDone done);
  // Here, or at the node that this one takes for the leader. `done` runs once, or never.
  using LeaseCallback = std::function<void(group::LeaseResult)>;
  void QueryLease(const group::LeaseQuery& query, LeaseCallback done);
  // Runs `granted` if a linearizable read finds that the candidate holds the lock.
  void RequestLock(const api::Candidates& candidates, const kv::KeyValue& own_key,
                   std::function<void()> granted);

  // The stream hears of all changes from `start` on, 0 being the next one, until this life of the
  // process ends or Unwatch. Returns the revision now. Precondition of all four but Unwatch:
  // Joined.
  kv::Revision Watch(watch::Stream* stream, kv::Revision start);
  void Unwatch(watch::Stream* stream);
  void ResumeWatch(watch::Stream* stream);
  void RequestWatchProgress(watch::Stream* stream);

  // Runs `action` within this life of the process only.
  void After(absl::Duration delay, EventLoop::Action action) {
    process_.After(delay, std::move(action));
  }
  uint64_t boot_id() const { return process_.boot_id(); }

  // Of a node that runs and has recovered.
  std::optional<paxos::ReplicaStatus> Status() const;
  // Of such a node, by its own clock.
  absl::Duration quorum_contact_age() const;
  Slot applied() const { return Joined() ? boot_->group->applier().applied() : Slot(); }
  absl::StatusOr<uint32_t> StateHash() const;
  // What another member is told when it compares.
  absl::StatusOr<kv::HashResponse> HashStore(kv::Revision revision) const;

 private:
  struct PendingRead {
    kv::RangeRequest request;
    kv::Revision min_revision;
    ReadDone done;
    std::shared_ptr<const kv::ReadView> view;  // an injected bug's; null: the newest
  };
  // Dies with the process. In the order in which its parts need one another.
  struct BootState {
    OpenStorage storage;
    std::unique_ptr<Workers> workers;
    std::unique_ptr<group::LogWriter> log_writer;
    std::unique_ptr<group::Group> group;
    std::unique_ptr<group::CorruptionChecker> corruption_checker;
    std::unique_ptr<group::Lessor> lessor;
    paxos::Replica* core = nullptr;  // the group's
    std::unique_ptr<SnapshotSender> snapshot_sender;
    std::unique_ptr<SnapshotReceiver> snapshot_receiver;
    bool fetching = false;  // or installing
    watch::Hub hub = MakeHub();
    bool hub_scheduled = false;
  };

  // Where an injected bug bends a rule: node_bugs.cc.
  bool Injected(Bug bug) const { return options_.bug == bug; }
  void InjectRecoveryBugs(paxos::RecoveredState& recovered) const;
  paxos::Message InjectMessageBugs(paxos::Message message);
  bool SkipsReadQuorum() const;
  void InjectOptionBugs(paxos::ReplicaOptions& options) const;
  void ForgetDedupHorizon();
  absl::StatusOr<Slot> CheckpointWithBug(const std::string& dir);
  void ForgeResponse(const paxos::Message& sent, paxos::MessageBody response);

  // Life cycle: node.cc.
  void Recover();
  void Join();
  void MakeGroup(paxos::RecoveredState recovered);
  void CheckTruncation();
  void CleanUpProcess();
  void ScheduleCleanup();
  void OnStorageError(const absl::Status& status);
  void RemoveIdleSnapshots();
  absl::Duration SyncLatency();

  // The threads of the process.
  absl::Duration DelayOf(group::Task task);
  absl::Duration BusyTime(group::Task task);
  void BeforeRun(group::Task task);
  // The log's device has done what was asked of it.
  void SettleLog();

  void Receive(paxos::Message message);

  // What the group tells and asks.
  void Send(std::vector<paxos::Message> messages) override;
  void Fetch(const paxos::SnapshotFetch& fetch) override;
  void OnStatus(const paxos::ReplicaStatus& status, absl::Duration contact) override;
  void OnProgress(std::vector<paxos::MemberProgress>) override {}
  void OnResults(absl::Span<const kv::Result> results) override {
    if (boot_->lessor != nullptr) boot_->lessor->OnApplied(results);
  }
  void OnApplied() override;
  void OnConfigured(const paxos::ConfigurationHistory&) override {}
  void OnWiped() override;
  void OnRemoved() override;
  void OnStateFailure(const group::State& state, absl::string_view operation,
                      const absl::Status& error) override;

  // Snapshots: node_snapshot.cc.
  void StartSnapshots();
  absl::StatusOr<Slot> Checkpoint(const std::string& dir);
  bool SendPiece(SnapshotPiece piece);
  void RequestSnapshot(NodeId sender, const SnapshotRequest& request);
  void StartFetch(const paxos::SnapshotFetch& fetch);
  void Install();
  void ReplaceState(std::shared_ptr<group::State> state);
  void SwapDirectories(Slot slot, paxos::ConfigurationHistory configurations);
  void AbortInstall();
  void EndFetch(group::FetchResult end);
  // Runs `then` when the device has done all that was asked of it for that step.
  void AfterSync(SnapshotStage stage, EventLoop::Action callback);
  void RunSnapshotHook(SnapshotStage stage);

  // Clients: node_requests.cc, node_watch.cc.
  void ServeRead(const PendingRead& read);
  void QueryLessor(const group::LeaseQuery& query, LeaseCallback done);
  static watch::Hub MakeHub();
  void WakeHub();

  World& world_;
  Network& network_;
  Observer& observer_;
  CoverageTracker& coverage_tracker_;
  const std::vector<std::unique_ptr<Node>>& nodes_;
  LeaseChecker* const leases_;
  const NodeOptions options_;
  Random random_;
  Random disk_random_;
  Process process_;
  NodeStorage storage_;
  Random snapshot_random_;
  Random watch_random_{id().value()};
  absl::Duration request_timeout_;
  double disk_slowdown_ = 1;
  absl::Duration disk_busy_until_;
  absl::Duration apply_stalled_until_;
  bool may_vote_ = false;
  bool retired_ = false;
  bool wiped_ = false;
  bool log_corrupted_ = false;
  absl::Duration clock_offset_;  // of the true time
  absl::Duration resumed_at_ = -absl::InfiniteDuration();
  NodeClock clock_{world_.loop, clock_offset_};
  std::array<std::function<bool()>, kNumSnapshotStages> snapshot_hooks_;
  bool state_corrupted_ = false;      // since it was last opened
  bool state_was_corrupted_ = false;  // ... and before, since a life last joined
  Slot truncated_for_;  // truncated through here, durably, for a state that was installed
  std::unique_ptr<BootState> boot_;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_NODE_NODE_H_
