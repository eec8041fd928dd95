// A node owns the per-process resources (data directory, log, peer connections, membership and
// monitors) and hosts the Paxos group (services/group). It also implements the backend of the etcd
// API.
//
// Thread safety: see cluster::Backend.
#ifndef SYNOD_SERVICES_NODE_NODE_H_
#define SYNOD_SERVICES_NODE_NODE_H_

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "common/base/clock.h"
#include "common/log/logger.h"
#include "common/sync/hook.h"
#include "common/sync/work_pool.h"
#include "services/cluster/interface/backend.h"
#include "services/cluster/lease/lease_router.h"
#include "services/cluster/lease/lessor.h"
#include "services/cluster/maintenance/compactor.h"
#include "services/cluster/maintenance/corruption_checker.h"
#include "services/cluster/maintenance/disk_space_monitor.h"
#include "services/cluster/membership/applied_members.h"
#include "services/cluster/membership/cluster_identity.h"
#include "services/cluster/membership/member_changes.h"
#include "services/cluster/snapshot/snapshot_receiver.h"
#include "services/cluster/status/status_cache.h"
#include "services/group/group.h"
#include "services/group/pipeline/host.h"
#include "services/group/runtime/fatal.h"
#include "services/group/snapshot/snapshot_store.h"
#include "services/node/bootstrap.h"
#include "services/node/disk/data_dir.h"
#include "services/node/load_meter.h"
#include "services/node/metrics.h"
#include "services/node/options.h"
#include "services/node/threads.h"
#include "services/peers/calls/lease_link.h"
#include "services/peers/peer_transport.h"

namespace synod::node {

class Node final : public cluster::Backend, private group::Host {
 public:
  // Shutdown callbacks.
  struct Callbacks {
    // `fatal` and `on_removed` may be called from any of the node's threads.
    group::FatalHandler fatal;
    // Called once when the node has been removed from the cluster. The owner must then stop the
    // node.
    std::function<void()> on_removed;
    // Polled during Start(), which is canceled if this returns true.
    std::function<bool()> stop_requested = [] { return false; };
  };

  // Determines the node's identity (bootstrap.h), opens the data directory, listens for peers and
  // starts the threads. Error messages are suitable for display to the user. Returns Cancelled if
  // shutdown was requested. `log` and `clock` must outlive the node.
  static absl::StatusOr<std::unique_ptr<Node>> Start(const NodeOptions& options, Logger* log,
                                                     const Clock* clock, Callbacks callbacks);

  // Fails pending requests with kStopped, stops the threads, and flushes the engine so that the
  // next startup has nothing to replay. No method call may be in progress.
  ~Node() override;

  // Transfers leadership if this node is the leader and a successor is available. Blocks for at
  // most one election timeout.
  void Resign();

  // Fails all pending and future client requests with kStopped.
  void RejectClients();

  void Propose(kv::Command command, absl::Duration deadline, group::ProposeCallback done) override;
  void AwaitReadable(absl::Duration deadline, group::ReadCallback done) override;
  void QueryLease(const cluster::LeaseQuery& query, absl::Duration deadline,
                  cluster::LeaseOutcomeCallback done) override;
  void ChangeMembers(cluster::MemberChange change, absl::Duration deadline,
                     cluster::MemberChangeCallback done) override;
  void MoveLeader(NodeId to, absl::Duration deadline, TransferCallback done) override;
  std::shared_ptr<const kv::ReadView> View() const override;
  kv::Error CheckAdmission(const kv::Request& request,
                           const kv::CommandHeader& header) const override;
  void Defragment(std::shared_ptr<std::atomic<bool>> cancel,
                  std::function<void(absl::Status)> done) override;
  cluster::NodeStatus Status() const override;
  cluster::DatabaseSize Size() const override;
  uint64_t ballot_round() const override { return status_cache_.ballot_round(); }
  void SetStatusChangeCallback(std::function<void()> changed) override {
    status_cache_.OnChange(std::move(changed));
  }
  void SetApplyCallback(std::function<void()> applied) override {
    applied_hook_.Set(std::move(applied));
  }
  absl::Duration Now() const override { return clock_->Monotonic(); }

  // Updates the on-demand metrics and returns all metrics.
  std::vector<prometheus::MetricFamily> metrics();

  // Returns the observer that the client server uses to record call metrics.
  api::CallObserver* call_observer() { return &metrics_.calls; }

 private:
  Node(const NodeOptions& options, NodeIdentity self, std::unique_ptr<DataDir> data, Logger* log,
       const Clock* clock, Callbacks callbacks);
  absl::Status Listen(std::shared_ptr<TlsContext> client_tls);
  void StartGroup(paxos::RecoveredState recovered);
  void StartLeaderTasks();
  absl::Duration RunMaintenance();
  void RecordClusterUuid();

  // group::Host implementation.
  void Send(std::vector<paxos::Message> messages) override;
  void FetchSnapshot(const paxos::SnapshotFetch& fetch_request) override;
  void OnStatus(const paxos::ReplicaStatus& status, absl::Duration last_contact) override;
  void OnProgress(std::vector<paxos::MemberProgress> progress) override;
  void OnResults(absl::Span<const kv::Result> results) override;
  void OnApplied() override { applied_hook_.Call(); }
  void OnConfigurationChanged(const paxos::ConfigurationHistory& configurations) override;
  void OnWiped() override;
  void OnRemoved() override;
  void OnStateFailure(const group::State& state, absl::string_view operation,
                      const absl::Status& error) override;

  // Peer transport callbacks.
  void Receive(std::vector<paxos::Message> messages);
  bool AcceptIdentity(NodeId peer, const cluster::PeerIdentity& identity);
  void OnLinkChanged(NodeId peer, const absl::Status& status);
  absl::StatusOr<cluster::JoinResult> HandleJoin(const std::vector<std::string>& peer_urls) const;
  absl::StatusOr<kv::HashResponse> HashStore(kv::Revision revision, kv::IsCancelled is_cancelled);
  absl::StatusOr<kv::HashResponse> FetchMemberHash(
      const cluster::CorruptionChecker::HashQuery& query);
  bool HandleForwardedChange(cluster::MemberChange change, absl::Duration timeout,
                             cluster::MemberChangeCallback done);

  void StopDuplicateCluster(NodeId peer, ClusterUuid existing);
  void StopAfterRemoval(absl::string_view reason);
  void PublishMembers(const paxos::ConfigurationHistory& configurations);
  void ConnectToMembers();
  group::FetchResult FetchAndInstall(const paxos::SnapshotFetch& fetch_request);
  absl::Status TruncateLogDurably(Slot slot);

  // Returns the group that replicates the key-value store.
  group::Group& kv_group() const { return *group_; }

  const NodeOptions options_;
  const NodeIdentity node_identity_;
  Logger* const logger_;
  const Clock* const clock_;
  const Callbacks callbacks_;

  // Declared in dependency order.
  const std::unique_ptr<DataDir> data_dir_;
  cluster::ClusterIdentity cluster_identity_;
  NodeMetrics metrics_;
  cluster::StatusCache status_cache_;
  Hook applied_hook_;
  cluster::AppliedMembers members_;
  mutable LoadMeter load_meter_;
  ThreadWorkerFactory threads_;
  group::LogWriter log_writer_;
  std::atomic<bool> stopping_{false};
  std::atomic<bool> removed_{false};
  std::atomic<bool> identity_conflict_{false};  // Stopping due to a conflict with another cluster.
  group::SnapshotStore snapshots_;
  std::unique_ptr<peers::PeerTransport> transport_;
  std::optional<ThreadWorkerFactory> group_threads_;
  std::unique_ptr<group::Group> group_;  // Set once, during startup.
  std::optional<cluster::SnapshotReceiver> snapshot_receiver_;
  std::atomic<bool> started_{false};  // Set once peer requests can be handled.
  std::optional<WorkPool> defragment_pool_;
  std::optional<WorkPool> connect_pool_;  // Runs ConnectToMembers().
  std::optional<WorkPool> snapshot_fetch_pool_;
  // Runs long blocking calls to members, including this one, one call at a time.
  std::optional<WorkPool> peer_call_pool_;
  std::optional<cluster::MemberChanges> member_changes_;
  std::optional<peers::LeaseLink> lease_link_;
  std::optional<cluster::Lessor> lessor_;
  std::optional<LeaseRouter> lease_router_;
  std::optional<cluster::CorruptionChecker> corruption_checker_;
  std::optional<cluster::Compactor> compactor_;
  std::optional<cluster::DiskSpaceMonitor> disk_space_monitor_;
  const std::unique_ptr<group::Worker> maintenance_worker_;
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_NODE_H_
