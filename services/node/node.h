// One node: what a process has once - disk, log, links to the other members, members, watchdogs -
// and the Paxos group that it hosts (services/group). Also the backend that etcd's API is served
// from.
//
// Thread-safety: see api::Backend.
#ifndef SYNOD_SERVICES_NODE_NODE_H_
#define SYNOD_SERVICES_NODE_NODE_H_

#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "common/base/clock.h"
#include "common/base/hook.h"
#include "common/base/work_pool.h"
#include "common/log/logger.h"
#include "services/api/backend.h"
#include "services/group/apply/applied_members.h"
#include "services/group/fatal.h"
#include "services/group/group.h"
#include "services/group/host.h"
#include "services/group/leader/compactor.h"
#include "services/group/leader/corruption_checker.h"
#include "services/group/leader/lessor.h"
#include "services/group/snapshot/snapshot_store.h"
#include "services/node/bootstrap.h"
#include "services/node/cluster_identity.h"
#include "services/node/data_dir.h"
#include "services/node/disk_space_monitor.h"
#include "services/node/lease_router.h"
#include "services/node/load_meter.h"
#include "services/node/member_changes.h"
#include "services/node/metrics.h"
#include "services/node/options.h"
#include "services/node/snapshot_receiver.h"
#include "services/node/status_cache.h"
#include "services/node/threads.h"
#include "services/peers/calls/lease_link.h"
#include "services/peers/peer_transport.h"

namespace synod::node {

class Node final : public api::Backend, private group::Host {
 public:
  // What ends a node.
  struct Callbacks {
    // These two from the inside, from any of its threads.
    group::FatalHandler fatal;
    // It has been removed from the cluster: stop it. Called once.
    std::function<void()> removed;
    // Asked while Start waits for a running cluster.
    std::function<bool()> stop_requested = [] { return false; };
  };

  // Finds out who it is (bootstrap.h), opens the data directory, listens for peers and starts the
  // threads. Errors are those of these steps, fit to be shown; Cancelled: it was told to stop.
  // `log` and `clock` outlive the node.
  static absl::StatusOr<std::unique_ptr<Node>> Start(const NodeOptions& options, Logger* log,
                                                     const Clock* clock, Callbacks callbacks);

  // Fails what is pending with kStopped, stops the threads, and flushes the engine, so that the
  // next start has nothing to replay. No call may be under way.
  ~Node() override;

  // Passes the leadership on, if this node has it and somebody can take it. Waits for no longer
  // than an election timeout.
  void Resign();

  // Fails with kStopped what clients wait for and what they ask from now on.
  void RejectClients();

  void Propose(kv::Command command, absl::Duration deadline, group::ProposeDone done) override;
  void AwaitReadable(absl::Duration deadline, group::ReadableDone done) override;
  void QueryLease(const group::LeaseQuery& query, absl::Duration deadline,
                  group::LeaseDone done) override;
  void ChangeMembers(group::MemberChange change, absl::Duration deadline,
                     group::MembersDone done) override;
  void MoveLeader(NodeId to, absl::Duration deadline, TransferDone done) override;
  std::shared_ptr<const kv::ReadView> View() const override;
  kv::Error CheckAdmission(const kv::Request& request,
                           const kv::CommandHeader& header) const override;
  void Defragment(std::shared_ptr<std::atomic<bool>> cancel,
                  std::function<void(absl::Status)> done) override;
  api::NodeStatus Status() const override;
  api::DatabaseSize Size() const override;
  uint64_t ballot_round() const override { return status_cache_.ballot_round(); }
  void OnChange(std::function<void()> changed) override {
    status_cache_.OnChange(std::move(changed));
  }
  void OnNewState(std::function<void()> applied) override { applied_.Set(std::move(applied)); }
  absl::Duration Now() const override { return clock_->Monotonic(); }

  // The numbers, with those that are only worth knowing when asked brought up to date.
  std::vector<prometheus::MetricFamily> metrics();

  // For the server of the client port.
  api::CallObserver* call_observer() { return &metrics_.calls; }

 private:
  Node(const NodeOptions& options, NodeIdentity self, std::unique_ptr<DataDir> data, Logger* log,
       const Clock* clock, Callbacks callbacks);
  absl::Status Listen(std::shared_ptr<TlsContext> client_tls);
  void StartGroup(paxos::RecoveredState recovered);
  void StartLeaderTasks();
  absl::Duration RunMaintenance();
  void RecordClusterUuid();

  // What the group tells and asks.
  void Send(std::vector<paxos::Message> messages) override;
  void Fetch(const paxos::SnapshotFetch& fetch_request) override;
  void OnStatus(const paxos::ReplicaStatus& status, absl::Duration last_contact) override;
  void OnProgress(std::vector<paxos::MemberProgress> progress) override;
  void OnResults(absl::Span<const kv::Result> results) override;
  void OnApplied() override { applied_.Call(); }
  void OnConfigured(const paxos::ConfigurationHistory& configurations) override;
  void OnWiped() override;
  void OnRemoved() override;
  void OnStateFailure(const group::State& state, absl::string_view operation,
                      const absl::Status& error) override;

  // What the links tell and ask.
  void Receive(std::vector<paxos::Message> messages);
  bool AcceptIdentity(NodeId peer, const peers::PeerIdentity& identity);
  void OnLink(NodeId peer, const absl::Status& status);
  absl::StatusOr<peers::JoinResult> HandleJoin(const std::vector<std::string>& peer_urls) const;
  absl::StatusOr<kv::HashResponse> HashStore(kv::Revision revision, kv::IsCancelled is_cancelled);
  absl::StatusOr<kv::HashResponse> FetchMemberHash(
      const group::CorruptionChecker::HashQuery& query);
  bool HandleForwardedChange(group::MemberChange change, absl::Duration timeout,
                             group::MembersDone done);

  void StopDuplicateCluster(NodeId peer, ClusterUuid existing);
  void StopAfterRemoval(absl::string_view reason);
  void PublishMembers(const paxos::ConfigurationHistory& configurations);
  void ConnectToMembers();
  group::FetchResult FetchAndInstall(const paxos::SnapshotFetch& fetch_request);
  absl::Status TruncateLogDurably(Slot slot);

  // The group that holds the keys.
  group::Group& kv_group() const { return *groups_.at(kGroup); }

  const NodeOptions options_;
  const NodeIdentity self_;
  Logger* const log_;
  const Clock* const clock_;
  const Callbacks callbacks_;

  // Built and destroyed in the order in which they need one another.
  const std::unique_ptr<DataDir> data_;
  ClusterIdentity identity_;
  NodeMetrics metrics_;
  StatusCache status_cache_;
  Hook applied_;
  group::AppliedMembers members_;
  mutable LoadMeter load_;
  Threads threads_;
  group::LogWriter log_writer_;
  std::atomic<bool> stopping_{false};
  std::atomic<bool> removed_{false};
  std::atomic<bool> identity_conflict_{false};  // the node stops because of another cluster
  group::SnapshotStore snapshots_;
  std::unique_ptr<peers::PeerTransport> transport_;
  std::optional<Threads> group_threads_;
  // One is started, kGroup. The map does not change after the start.
  std::map<GroupId, std::unique_ptr<group::Group>> groups_;
  std::optional<SnapshotReceiver> fetch_;
  std::atomic<bool> started_{false};  // what comes over the links finds everybody there
  std::optional<WorkPool> defragmenter_;
  std::optional<WorkPool> connector_;  // to the members
  std::optional<WorkPool> fetcher_;
  std::optional<WorkPool>
      peer_call_pool_;  // of long questions to one member at a time, this one too
  std::optional<MemberChanges> changes_;
  std::optional<peers::LeaseLink> lease_link_;
  std::optional<group::Lessor> lessor_;
  std::optional<LeaseRouter> lease_router_;
  std::optional<group::CorruptionChecker> corruption_checker_;
  std::optional<group::Compactor> compactor_;
  std::optional<DiskSpaceMonitor> disk_space_monitor_;
  const std::unique_ptr<group::Worker> maintenance_worker_;
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_NODE_H_
