// The cluster member that runs in this process. It combines the replication group
// (services/replication/group) with membership changes, leases, maintenance and snapshot transfer,
// and implements the Backend interface that the etcd API uses.
//
// Threads, the clock, the disk and the network are injected, so that synod-node and the simulator
// can run the same code.
//
// Two rarely active components attach to the member, and neither is on the path of a read or write
// of intact data. repair/repairer.h and interface/sharding_layer.h list their points of attachment.
//
// Thread safety: all methods except Start() and Stop() are thread-safe.
#ifndef SYNOD_SERVICES_REPLICATION_CLUSTER_LOCAL_MEMBER_H_
#define SYNOD_SERVICES_REPLICATION_CLUSTER_LOCAL_MEMBER_H_

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "common/base/hook.h"
#include "common/base/monotonic_time.h"
#include "services/replication/cluster/lease/lessor.h"
#include "services/replication/cluster/maintenance/compactor.h"
#include "services/replication/cluster/maintenance/corruption_checker.h"
#include "services/replication/cluster/maintenance/defragmenter.h"
#include "services/replication/cluster/maintenance/time_marker.h"
#include "services/replication/cluster/maintenance/upgrade_finalizer.h"
#include "services/replication/cluster/membership/member_changes.h"
#include "services/replication/cluster/membership/membership_tracker.h"
#include "services/replication/cluster/snapshot/snapshot_receiver.h"
#include "services/replication/cluster/snapshot/state_store.h"
#include "services/replication/cluster/status/status_cache.h"
#include "services/replication/group/group.h"
#include "services/replication/interface/backend.h"
#include "services/replication/interface/peer_client.h"
#include "services/replication/repair/repairer.h"

namespace synod::cluster {

class ShardingLayer;

class LocalMember final : public Backend, private group::Host {
 public:
  struct Options {
    group::Group::Options group;
    absl::Duration election_timeout;
    absl::Duration corruption_check_interval = {};  // Zero disables the corruption check.
    Compactor::Retention retention = {};            // Zero disables auto-compaction.
    absl::Duration scrub_interval = {};             // Zero disables the scrubber.
    int recent_rebuilds = 0;                        // See Repairer.
    uint64_t startup_repairs = 0;                   // See Repairer.
    int max_learners = 1;                           // Limit on the members that stay non-voting.
    bool strict_reconfig_check = true;  // Rejects membership changes that risk the quorum.
    // See UpgradeFinalizer. If unset, this member never raises the cluster version by itself.
    std::optional<absl::Duration> finalize_delay = {};
    kv::CommandLimits command_limits = {};
    int max_pending_member_changes = MemberChanges::Options().max_changes_in_flight;
    absl::Duration time_mark_interval = absl::Seconds(1);  // Zero disables the time index.
  };

  // All dependencies must outlive the member.
  struct Deps {
    group::WorkerFactory* workers;
    storage::AcceptorLog* log;
    group::AppliedState* state;
    StateStorage state_storage;
    MembershipTracker* membership;
    StatusCache* status_cache;
    PeerClient* peers;
    group::GroupMetrics* metrics;
    Logger* logger;
    const Clock* clock;
  };

  // The callbacks may run on any thread.
  struct Callbacks {
    group::FatalHandler fatal;
    std::function<LoadReport()> measure_load;
    std::function<uint64_t()> random_member_id;  // Returns the ID for a member that is being added.
    ValueFetcher fetch_value;
    // Returns the age of the oldest disk read in progress.
    std::function<absl::Duration()> oldest_read;
    std::function<bool(absl::Duration)> wait;  // See Repairer::Deps.
    std::function<repair::Readers()> readers = [] { return repair::Readers(); };  // Likewise.
    repair::Repairer::FileRepair repair_files = [] { return 0; };
    // Runs on each new configuration, after the membership tracker has it and before its slot
    // counts as applied.
    std::function<void()> on_configuration_changed = [] {};
  };

  // `core` and `recovered` must have been created from the same paxos::RecoveredState.
  LocalMember(const Options& options, const Deps& deps, Callbacks callbacks,
              std::unique_ptr<paxos::Replica> core, group::Group::Recovered recovered);

  ~LocalMember() override;

  // Makes `layer` the result of sharding(). The member starts and stops the layer, and sends it
  // events. Precondition: no other thread is using the member, and Start() has not been called.
  void AttachSharding(std::unique_ptr<ShardingLayer> layer);

  // Starts the workers and connects to the other members.
  void Start();

  // Makes all pending and future client requests fail with kStopped, and cancels snapshot
  // downloads.
  void RejectClients();

  // Calls RejectClients() and stops the workers. If the workers are real threads rather than
  // simulated ones, Stop() must be called before the member is destroyed.
  void Stop();

  // Transfers leadership if this member is the leader and a successor is available. Runs `done`
  // when the transfer ends, but no later than `deadline`. If there is no transfer, runs `done`
  // immediately.
  void Resign(MonotonicTime deadline, std::function<void()> done) {
    has_resigned_ = true;
    member_changes_.Resign(deadline, std::move(done));
  }

  // Makes the member report itself as unhealthy and transfer its leadership. Once its calls have
  // had time to finish, it ignores the other members' messages, so that it writes nothing. To them,
  // it is then a member behind a partition. Each call takes one of these steps, so repeat it. One
  // thread must make all calls of these two methods.
  void DropOut(Shortage cause);
  void Return();

  // Passes messages of other members to the consensus core, unless this member has dropped out.
  void Receive(std::vector<paxos::Message> messages);

  // See StatusCache::SetImpairedPeers().
  void SetImpairedPeers(std::set<NodeId> peers) {
    deps_.status_cache->SetImpairedPeers(std::move(peers));
  }
  void SetDroppedOutPeers(std::set<NodeId> peers) {
    deps_.status_cache->SetDroppedOutPeers(std::move(peers));
  }
  std::vector<paxos::MemberProgress> progress() const { return deps_.status_cache->progress(); }
  CorruptionChecker& corruption_checker() { return corruption_checker_; }
  DamageReport damage() const { return repairer_.report(); }

  // Returns the age of the oldest apply operation or disk read in progress. Never blocks.
  absl::Duration StateStall() const;

  // Backend implementation.
  void ProposeWithOptions(kv::Command command, MonotonicTime deadline, group::ProposeCallback done,
                          group::ProposeOptions options) override;
  uint64_t AwaitReadable(MonotonicTime deadline, group::ReadCallback done) override;
  void QueryLease(const LeaseQuery& query, MonotonicTime deadline,
                  LeaseOutcomeCallback done) override;
  void ChangeMembers(MemberChange change, MonotonicTime deadline,
                     MemberChangeCallback done) override;
  void MoveLeader(NodeId transferee, MonotonicTime deadline, TransferCallback done) override;
  std::shared_ptr<const kv::ReadView> View() const override { return deps_.state->View(); }
  kv::Error CheckAdmission(const kv::Request& request,
                           const kv::CommandHeader& header) const override;
  void Defragment(std::shared_ptr<std::atomic<bool>> cancel,
                  std::function<void(absl::Status)> done) override;
  Sharding* sharding() override;
  NodeStatus Status() const override;
  const group::Timeline& timeline() const override { return group_.timeline(); }
  DatabaseSize Size() const override;
  bool has_leader() const override { return deps_.status_cache->has_leader(); }
  bool may_be_damaged() const override { return repairer_.may_be_damaged(); }
  uint64_t ballot_round() const override { return deps_.status_cache->ballot_round(); }
  void SetStatusChangeCallback(std::function<void()> callback) override;
  void SetApplyCallback(std::function<void()> callback) override;
  MonotonicTime Now() const override { return deps_.clock->Monotonic(); }

  // Starts a membership change that a peer has forwarded. If this member is not the leader, returns
  // false without calling `done`.
  bool HandleForwardedChange(MemberChange change, absl::Duration timeout,
                             MemberChangeCallback done);

  // Evaluates lease queries that a peer has forwarded. If this member is not the leader, every
  // result is kRetry.
  void HandleForwardedQueries(std::vector<LeaseQuery> queries, absl::Duration timeout,
                              LeaseResultsCallback done);

  // Serves the ValueFetcher of a peer. Blocks on disk I/O.
  ValueCopy CopyValue(const kv::VersionId& id);

  group::Group& group() { return group_; }
  const SnapshotReceiver& snapshot_receiver() const { return snapshot_receiver_; }

 private:
  // group::Host implementation. The replication group calls these methods, which are documented in
  // that interface.
  void Send(std::vector<paxos::Message> messages) override;
  void FetchSnapshot(const paxos::SnapshotFetch& request) override;
  void OnStatus(const paxos::ReplicaStatus& status, MonotonicTime last_contact) override;
  void OnProgress(std::vector<paxos::MemberProgress> progress) override;
  bool IsFitToLead(const paxos::Configuration& configuration) const override;
  void OnResults(absl::Span<const kv::Result> results) override;
  void OnApplied() override;
  void OnConfigurationChanged(const paxos::ConfigurationHistory& configurations) override;
  void OnWiped() override { deps_.membership->OnWiped(); }
  void OnRemoved() override { deps_.membership->OnRemoved(); }
  void OnLogFailure(absl::string_view operation, const absl::Status& error) override;
  void OnStateFailure(const group::State& state, absl::string_view operation,
                      const absl::Status& error) override;

  MemberChanges::Callbacks MakeMemberChangeCallbacks();
  void PublishMembers(const paxos::ConfigurationHistory& configurations);
  void ConnectToMembers(const paxos::ConfigurationHistory& configurations);
  // Transfers leadership, and then stops the process so that it restarts with an empty state.
  void RebuildState(std::shared_ptr<group::State> state, absl::Status cause);
  // Makes the next startup rebuild the state instead of failing on the same block again.
  void MarkCorrupt(const group::State& state, const absl::Status& cause);
  void OnFetchDone(const paxos::SnapshotFetch& request, const absl::StatusOr<Slot>& result);

  const kv::CommandLimits command_limits_;
  const absl::Duration election_timeout_;
  std::atomic<bool> has_resigned_ = false;  // The member is about to stop.
  std::atomic<std::optional<Shortage>> drop_out_cause_{std::nullopt};
  MonotonicTime drop_out_time_;  // Used only by DropOut().
  std::atomic<bool> ignores_messages_ = false;
  const Deps deps_;
  const Callbacks callbacks_;
  Hook apply_hook_;  // Holds the callback passed to SetApplyCallback().
  // The slot in which a pending membership change takes effect. Used only while applying slots.
  Slot next_configuration_slot_;
  repair::Repairer repairer_;
  std::unique_ptr<Worker> repair_worker_;
  group::Group group_;
  SnapshotReceiver snapshot_receiver_;
  MemberChanges member_changes_;
  Lessor lessor_;
  Defragmenter defragmenter_;
  CorruptionChecker corruption_checker_;
  std::optional<Compactor> compactor_;
  std::optional<TimeMarker> time_marker_;
  std::optional<UpgradeFinalizer> upgrade_finalizer_;
  std::unique_ptr<ShardingLayer> sharding_;  // Null unless AttachSharding() was called.
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_CLUSTER_LOCAL_MEMBER_H_
