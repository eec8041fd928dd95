// A simulated node. It runs the production cluster::LocalMember, log, and state machine. The
// threads, the clock, the disk, and the network links are simulated.
#ifndef SYNOD_TESTS_SIM_NODE_NODE_H_
#define SYNOD_TESTS_SIM_NODE_NODE_H_

#include <algorithm>
#include <array>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "common/base/monotonic_time.h"
#include "common/base/random.h"
#include "services/api/locks/candidates.h"
#include "services/node/stall_handover.h"
#include "services/paxos/replica.h"
#include "services/replication/cluster/local_member.h"
#include "services/replication/group/pipeline/snapshot_store.h"
#include "services/replication/peers/peer_admission.h"
#include "services/store/kv/command/command.h"
#include "services/store/watch/hub.h"
#include "tests/sim/checks/coverage_tracker.h"
#include "tests/sim/checks/history.h"
#include "tests/sim/checks/lease_checker.h"
#include "tests/sim/checks/observer.h"
#include "tests/sim/node/bug.h"
#include "tests/sim/node/node_options.h"
#include "tests/sim/node/node_storage.h"
#include "tests/sim/node/observed_core.h"
#include "tests/sim/world/network.h"
#include "tests/sim/world/process.h"
#include "tests/sim/world/workers.h"
#include "tests/sim/world/world.h"

namespace synod::sim {

// The node's local clock, which is injected into the production code.
class NodeClock final : public Clock {
 public:
  // Both arguments must outlive the clock.
  NodeClock(const EventLoop& loop, const absl::Duration& offset) : loop_(loop), offset_(offset) {}
  MonotonicTime Monotonic() const override { return loop_.now() + offset_; }
  absl::Time Wall() const override { return absl::UnixEpoch() + Monotonic().SinceOrigin(); }

 private:
  const EventLoop& loop_;
  const absl::Duration& offset_;
};

// Converts a request's `failure` to the outcome that the client sees.
Outcome OutcomeOf(group::Failure failure);

class Node final : private cluster::PeerClient {
 public:
  using WriteCallback = std::function<void(WriteReply)>;
  using ReadCallback = std::function<void(ReadReply)>;

  // All dependencies must outlive the node.
  struct Deps {
    Network& network;
    Observer& observer;
    CoverageTracker& coverage_tracker;
    const std::vector<std::unique_ptr<Node>>& nodes;  // All nodes, indexed by ID - 1.
    LeaseChecker* lease_checker;                      // Null if the run has no leases.
  };

  Node(World& world, const Deps& deps, NodeOptions options, Random random);
  ~Node() override;

  NodeId id() const { return options_.replica.self; }

  // Starts the process. The node begins to participate after a simulated recovery delay.
  void Start();
  // Starts the process if it has run before, is currently down, and was not stopped by Retire().
  void Restart() {
    if (started() && !running() && !retired_) Start();
  }
  void Kill();       // Like kill -9. The page cache survives.
  void LosePower();  // Unsynced data may be lost.
  // Stops the node permanently. Called when the node has been removed from the cluster, or when it
  // can no longer participate because its disk was wiped.
  void Retire();
  // These two methods kill the node. Wipe() erases its disk, and WipeStateEngine() erases only its
  // key-value state. The node may be restarted afterward.
  void Wipe();
  void WipeStateEngine();
  // CorruptLog() corrupts the log files, and CorruptState() corrupts a state or snapshot file at or
  // below `root`. They return the location of the corruption, or an empty string if there is none.
  std::string CorruptLog(Damage damage, Random random);
  std::string CorruptState(Damage damage, Random random, const std::string& root = kDataDir);
  // Points in a snapshot transfer at which faults can be injected. kSent is reached when a chunk is
  // sent. The receiver then downloads the snapshot, truncates its log, and swaps the state
  // directories. Each of these three steps ends with a disk sync. kDownloaded, kTruncated, and
  // kSwapped are reached during those syncs.
  enum class SnapshotStage { kSent, kDownloaded, kTruncated, kSwapped };
  static constexpr int kNumSnapshotStages = static_cast<int>(SnapshotStage::kSwapped) + 1;
  // Corrupts the files used in `stage`. Returns the location of the corruption, or an empty string
  // if nothing was corrupted.
  std::string CorruptSnapshot(SnapshotStage stage, Damage damage, Random random);
  // Runs `hook` each time `stage` is reached, until the hook returns true.
  void SetSnapshotHook(SnapshotStage stage, std::function<bool()> hook) {
    snapshot_hooks_[static_cast<size_t>(stage)] = std::move(hook);
  }
  // With probability NodeOptions::peer_down_probability, reports `peer` as down to this node after
  // a random delay. The report may be false.
  void MaybeReportPeerDown(NodeId peer);
  void Pause();
  void Resume();
  // Advances the node's clock by `offset`.
  void JumpClock(absl::Duration offset) { clock_offset_ += offset; }
  // Stalls the thread that applies commands. The stall begins after the thread's next iteration and
  // ends `duration` from now.
  void StallApply(absl::Duration duration);
  // Multiplies the latency of subsequent syncs by `factor`.
  void SetDiskSlowdown(double factor) { disk_slowdown_ = factor; }
  // Returns the time at which all outstanding syncs complete.
  MonotonicTime disk_busy_until() const { return disk_busy_until_; }

  // Makes disk operations fail until the error mode is cleared. The process exits on the first
  // error.
  void SetDiskErrorMode(Disk::ErrorMode mode) { storage_.disk().SetErrorMode(mode); }

  // Values and tables are affected only if NodeOptions::expects_damage is set.
  void SetReadErrors(ReadErrors errors) { storage_.disk().SetReadErrors(errors); }

  // Reverts the damage to the values of which no reachable member has a good copy. This takes the
  // place of an operator who restores a backup. Requires HasJoined().
  void RestoreLostValues();
  // From now on, RestoreLostValues() runs whenever a lost value blocks the applier.
  void OnFaultsEnded() { have_faults_ended_ = true; }
  // Returns the time of the last or pending restart that damage has caused.
  MonotonicTime restart_time() const { return restart_time_; }
  // These four methods require HasJoined().
  cluster::LocalMember& member() const { return *volatile_state_->member; }
  const group::State& state() const { return *volatile_state_->storage.state->Get(); }
  bool has_damage() const { return FaultyEngine::Of(state()).has_damage(); }
  cluster::DamageReport ReportedDamage() const { return volatile_state_->member->Status().damage; }

  // Returns the quarantined state if it is in use, and otherwise state(). This method and the next
  // two require HasJoined().
  std::shared_ptr<group::State> NewestState() const;
  Slot truncated_through() const { return volatile_state_->storage.log->State().truncated_through; }
  bool NeedsNewState() const;

  // Overrides NodeOptions::request_timeout.
  void SetRequestTimeout(absl::Duration timeout) { request_timeout_ = timeout; }

  // Sets the nodes from which this node requests a snapshot if it is a new member.
  void SetContacts(std::vector<NodeId> contacts) { storage_.SetContacts(std::move(contacts)); }
  // Requests a membership change in the same way as a client. `done` runs exactly once, unless the
  // process dies first. Requires HasJoined().
  void ChangeMembers(cluster::MemberChange change, cluster::MemberChangeCallback done);
  // Proposes `next` as the successor of the latest configuration known to this node. Bypasses the
  // safety checks of ChangeMembers().
  void ProposeConfiguration(paxos::Configuration next);
  bool TransferLeadership(NodeId to);
  std::vector<paxos::MemberProgress> Progress() const;

  bool started() const { return process_.boot_id() > 0; }  // True if it has ever started.
  bool retired() const { return retired_; }
  bool wiped() const { return wiped_; }
  // Returns true if the log has ever been corrupted, in which case the node may have lost votes.
  bool log_corrupted() const { return !log_damage_.empty(); }
  bool running() const { return process_.alive(); }
  // Returns true if the process is running and has finished recovery. Unrelated to membership.
  bool HasJoined() const { return process_.alive() && volatile_state_ && volatile_state_->member; }
  // Returns true if the node has durably recorded in its log that it may vote
  // (paxos/incarnations.h).
  bool may_vote() const { return may_vote_; }
  // Returns true while the node fetches or installs a snapshot.
  bool IsFetchingSnapshot() const { return HasJoined() && snapshot_step() != SnapshotStep::kIdle; }
  bool paused() const { return process_.paused(); }

  // Proposes a write. `done` runs exactly once, unless the process dies first. Returns the command
  // ID, or an empty ID if the write is rejected immediately.
  paxos::CommandId Write(kv::Command command, WriteCallback done);
  // Like Write(), for a client's request. A transaction gets an allowance that is often too small,
  // and is then proposed once more. `on_proposed` receives what Write() returns for each attempt.
  void Submit(kv::Command command, std::function<void(paxos::CommandId)> on_proposed,
              WriteCallback done);
  // Serves a read from a state whose revision is at least `min_revision`. This corresponds to the
  // synod-min-revision header (api/call/call.h).
  void Read(const kv::RangeRequest& request, kv::Revision min_revision, ReadCallback done);
  // Queries or renews a lease. The result is kRetry if no leader responds within `timeout`. `done`
  // runs exactly once, unless the process dies first.
  void QueryLease(const cluster::LeaseQuery& query, absl::Duration timeout,
                  cluster::LeaseResultCallback done);
  // Performs a linearizable read and runs `on_granted` if `own_key` holds the lock. `candidates` is
  // the range of the keys that compete for the lock.
  void RequestLock(const api::CandidateRange& candidates, const kv::KeyValue& own_key,
                   std::function<void()> on_granted);

  // Calls `done` with true once the store has reached `min_revision`, or with false if the node
  // cannot catch up. Mirrors the admission of a Watch stream (api/call/admitted_call.h).
  // Requires HasJoined().
  void AwaitRevision(kv::Revision min_revision, std::function<void(bool)> done);

  struct CreatedWatcher {
    int64_t id = 0;
    kv::Revision current_revision = 0;
  };
  // Watch() delivers the requested changes to `stream`, until Unwatch() is called or the process
  // dies. All of these methods except Unwatch() require HasJoined().
  CreatedWatcher Watch(watch::Stream* stream, watch::WatchRequest request);
  void Unwatch(watch::Stream* stream);
  void ResumeWatch(watch::Stream* stream);
  void RequestWatchProgress(watch::Stream* stream);
  void RequestWatchCheckpoint(watch::Stream* stream);
  // Returns the hub, and schedules its next run.
  watch::Hub& UseWatchHub() {
    WakeWatchHub();
    return volatile_state_->watch_hub;
  }

  // Runs `action` after `delay`, unless the process dies first.
  void After(absl::Duration delay, EventLoop::Action action) {
    process_.After(delay, std::move(action));
  }
  uint64_t boot_id() const { return process_.boot_id(); }  // Changes with every start.

  // Returns nullopt unless HasJoined().
  std::optional<paxos::ReplicaStatus> Status() const;
  // Returns the time since the node last had contact with a quorum, measured by the node's own
  // clock. Requires HasJoined().
  absl::Duration quorum_contact_age() const;
  Slot applied() const { return HasJoined() ? replica_group().applier().applied() : Slot(); }
  absl::StatusOr<uint32_t> StateHash() const;
  kv::ClusterVersion cluster_version() const;

 private:
  struct PendingRead {
    kv::RangeRequest request;
    kv::Revision min_revision;
    ReadCallback done;
    // Set only by an injected bug. If null, the read uses the latest view.
    std::shared_ptr<const kv::ReadView> view;
  };
  using SnapshotStep = cluster::SnapshotReceiver::Step;
  struct InstallProgress {
    SnapshotStep step = SnapshotStep::kIdle;  // As of the start of the worker's last iteration.
    bool is_syncing = false;                  // True while the worker waits for the disk.
    int num_streams_opened = 0;               // Streams opened for the current download.
    std::shared_ptr<group::State> old_state;  // Kept alive by a simulated slow read.
  };
  // State that is lost when the process dies. Each field may depend on the fields above it.
  struct VolatileState {
    OpenedStorage storage;
    std::unique_ptr<Workers> workers;
    std::unique_ptr<cluster::StatusCache> status_cache;
    std::unique_ptr<cluster::MembershipTracker> membership;
    std::unique_ptr<cluster::LocalMember> member;
    std::shared_ptr<cluster::ShardClient> shard_client;  // Holds callbacks of `member`.
    paxos::Replica* core = nullptr;                      // Owned by `member`.
    std::unique_ptr<group::SnapshotStore> snapshots;
    peers::PeerAdmission admission;
    std::set<NodeId> linked_peers;  // The peers with which a handshake has succeeded.
    bool is_dial_scheduled = false;
    InstallProgress install;
    watch::Hub watch_hub = MakeWatchHub();
    bool is_watch_hub_scheduled = false;
    bool has_watch_failed = false;  // The hub does not run until the stream is closed.
    bool is_applier_blocked = false;
    bool has_unread_votes = false;
    node::StallHandover handover{node::ConditionTracker::Limits().stall_timeout};
  };
  // A request to another node. `handler` runs on the callee, and `done` runs on the caller.
  template <class Result>
  struct PeerCall {
    NodeId callee;
    std::function<void(cluster::LocalMember&, const std::function<void(Result)>& respond)> handler;
    std::function<void(Result)> done;
    absl::Duration timeout;
    Result timeout_result;
  };

  Node& NodeOf(NodeId node) const { return *nodes_[node.value() - 1]; }
  group::Group& replica_group() const { return volatile_state_->member->group(); }
  SnapshotStep snapshot_step() const { return volatile_state_->member->snapshot_receiver().step(); }
  absl::Duration election_timeout() const {
    return options_.replica.election_ticks * options_.tick_interval;
  }

  // Bug injection (node_bugs.cc).
  bool IsInjected(Bug bug) const { return options_.bug == bug; }
  void InjectRecoveryBugs(paxos::RecoveredState& recovered) const;
  paxos::Message InjectMessageBugs(paxos::Message message);
  bool ShouldSkipReadQuorum() const;
  void InjectOptionBugs(paxos::ReplicaOptions& options) const;
  void ForgetDedupHorizon();  // kv/dedup/table.h defines the horizon.
  absl::StatusOr<Slot> WriteFaultyCheckpoint(const std::string& dir);
  void InstallObsoleteSnapshot();
  void CompareZerosForDamagedValues();
  void ForgeResponse(const paxos::Message& sent, paxos::MessageBody response);

  // Startup and shutdown (node.cc).
  void Recover();
  void Join();  // Runs after Recover(). Makes HasJoined() true.
  void CreateMembershipTracker(const paxos::RecoveredState& recovered,
                               const Observer::Epoch& first_epoch);
  void CreateLocalMember(paxos::RecoveredState recovered);
  uint64_t NextUnusedMemberId() const;
  void CheckLostVotes(const paxos::RecoveredState& recovered);
  // Returns true if an injected read error has affected the current process.
  bool HasReadFailed() const { return storage_.disk().num_failed_reads() > earlier_failed_reads_; }
  void Exit();
  void CleanUpProcess();
  void ScheduleCleanup();
  void OnFatalError(absl::string_view operation, const absl::Status& error);
  void OnStorageError(const absl::Status& status);
  absl::Duration RandomSyncLatency();

  // Hooks for the simulated worker threads.
  absl::Duration WakeUpDelay(group::WorkerKind worker_kind);
  absl::Duration BusyTime(group::WorkerKind worker_kind);
  void BeforeWorkerRuns(group::WorkerKind worker_kind);
  // Completes the log's outstanding disk operations.
  void CompleteLogSyncs();

  // Communication with other nodes (node_peers.cc).
  std::vector<std::string> ClientUrls() const;
  bool IsLinkedTo(NodeId peer) const {
    return HasJoined() && volatile_state_->linked_peers.contains(peer);
  }
  void AnnounceStart();  // Makes the running nodes drop their old connections and dial again.
  void ScheduleDial(absl::Duration delay);
  void DialPeers();
  peers::PeerAdmission::Party HelloFor(NodeId peer) const;
  void ShakeHands(Node& callee);
  void OnPeerConnected(NodeId peer);
  void OnPeerDisconnected(NodeId peer);
  void CloseConnections();  // Called when the process dies but its machine keeps running.
  void Receive(paxos::Message message);
  template <class Result>
  void CallPeer(PeerCall<Result> call);
  absl::StatusOr<kv::HashResponse> HashStore(kv::Revision revision) const;
  void SetPeers(cluster::PeerUrls peers, uint64_t configuration_version) override;
  void Send(std::vector<paxos::Message> messages) override;
  void ForwardMemberChange(NodeId leader, cluster::MemberChange change, MonotonicTime deadline,
                           cluster::ForwardedChangeCallback done) override;
  void ForwardLeaseQuery(NodeId leader, const cluster::LeaseQuery& query,
                         cluster::LeaseResultCallback done) override;
  void FetchHash(cluster::HashQuery query, cluster::HashCallback done) override;
  std::unique_ptr<cluster::SnapshotStream> OpenSnapshot(NodeId sender,
                                                        const cluster::SnapshotRequest& request,
                                                        std::function<void()> on_ready) override;

  // Repair and stalls (node_repair.cc).
  bool CanCall(const Node& peer, absl::Duration timeout);
  absl::StatusOr<cluster::ValueCopy> FetchValue(NodeId peer_id, const kv::VersionId& version,
                                                absl::Duration timeout);
  bool WaitForCopy();  // See repair::Repairer::Deps::wait.
  void ExitAndRestart();
  absl::Duration InjectedStall() const;  // Returns how long StallApply() has been in effect.
  void SampleHealth();

  // Snapshots (node_snapshot.cc).
  void StartSnapshotStore();
  void RemoveIdleSnapshots();
  void BeforeSnapshotStep();
  // These two methods return how long the snapshot worker waits for the disk.
  absl::Duration AfterSnapshotStep();
  absl::Duration StartSnapshotSync(SnapshotStage stage);
  void RunSnapshotHook(SnapshotStage stage);
  void CheckLogTruncation();

  // Client requests (node_requests.cc, node_watch.cc).
  void ServeRead(const PendingRead& read);
  void OnApplied();
  // Returns true if damage may have cost `result` its response on this replica only.
  bool IsResponseLost(const kv::Result& result) const;
  // Completes the response of a write. Returns false if one of its reads fails.
  bool RunDeferredReads(group::ProposeOutcome& outcome) const;
  // Reports a renewal to the lease checker, and returns `result` with its TTL set to zero. If the
  // renewal was forwarded, the forwarding node later calls this method again with the returned
  // result. The zero TTL keeps the checker from counting the renewal twice.
  cluster::LeaseResult RecordRenewal(const cluster::LeaseQuery& query, cluster::LeaseResult result);
  static watch::Hub MakeWatchHub();
  void WakeWatchHub();

  World& world_;
  Network& network_;
  Observer& observer_;
  CoverageTracker& coverage_tracker_;
  const std::vector<std::unique_ptr<Node>>& nodes_;
  LeaseChecker* const lease_checker_;
  const NodeOptions options_;
  Random random_;
  Random disk_random_;
  Process process_;
  absl::Duration clock_offset_;  // Offset from the simulator's clock.
  NodeClock clock_{world_.loop, clock_offset_};
  NodeStorage storage_;
  Random snapshot_random_;
  Random peer_down_random_;
  Random repair_random_;
  Random watch_random_{id().value()};
  Random allowance_random_{id().value()};
  Random dial_random_{id().value()};
  ClusterUuid recorded_uuid_;  // Survives everything but Wipe().
  absl::Duration request_timeout_;
  double disk_slowdown_ = 1;
  MonotonicTime disk_busy_until_;
  MonotonicTime apply_stalled_since_;
  MonotonicTime apply_stalled_until_;
  MonotonicTime restart_time_;
  uint64_t earlier_failed_reads_ = 0;  // Before the start of the current process.
  paxos::Ballot unread_through_;  // The highest lost-through ballot that a read error has caused.
  uint64_t failed_reads_before_tail_sync_ = 0;  // Before the latest start without a read error.
  bool may_have_lost_tail_ = false;
  bool have_faults_ended_ = false;
  bool may_vote_ = false;
  bool retired_ = false;
  bool wiped_ = false;
  std::set<Damage> log_damage_;  // The kinds of damage that the log has ever suffered.
  MonotonicTime resumed_at_ = MonotonicTime::InfinitePast();
  std::array<std::function<bool()>, kNumSnapshotStages> snapshot_hooks_;
  bool state_corrupted_since_open_ = false;
  bool state_corrupted_before_open_ = false;  // Reset when recovery finishes.
  // Slot of the last installed snapshot. The log must be durably truncated up to and including this
  // slot.
  Slot installed_snapshot_slot_;
  std::unique_ptr<VolatileState> volatile_state_;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_NODE_NODE_H_
