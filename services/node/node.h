// Owns the resources of a synod-node process (the data directory, the peer port, the threads and
// the metrics) and uses them to run a cluster::LocalMember.
//
// Thread safety: all methods are thread-safe.
#ifndef SYNOD_SERVICES_NODE_NODE_H_
#define SYNOD_SERVICES_NODE_NODE_H_

#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/status/statusor.h"
#include "absl/synchronization/mutex.h"
#include "common/base/clock.h"
#include "common/log/logger.h"
#include "services/node/bootstrap.h"
#include "services/node/config/options.h"
#include "services/node/datadir/data_dir.h"
#include "services/node/election_recorder.h"
#include "services/node/health_monitor.h"
#include "services/node/load_meter.h"
#include "services/node/metrics.h"
#include "services/node/peer_endpoint.h"
#include "services/node/shard_monitor.h"
#include "services/node/threads.h"
#include "services/replication/cluster/local_member.h"
#include "services/replication/cluster/maintenance/alarm_cleaner.h"
#include "services/replication/cluster/maintenance/disk_space_monitor.h"
#include "services/sharding/transport/shard_transport.h"
#include "services/storage/disk_budget.h"

namespace synod::node {

class Node {
 public:
  struct Callbacks {
    // Any of the node's threads may call `fatal` or `on_removed`.
    group::FatalHandler fatal;
    // Called once when the node has been removed from the cluster. The owner must then stop the
    // node.
    std::function<void()> on_removed;
    // Polled during Start(). Returning true aborts the startup.
    std::function<bool()> stop_requested = [] { return false; };
    // Returns the validity periods of the process's certificates. Must be thread-safe.
    std::function<std::vector<CertificateExpiry>()> certificates = [] {
      return std::vector<CertificateExpiry>();
    };
    // Receives the contexts of the connections to members and shards. Must be thread-safe.
    TlsContextObserver on_tls_loaded = [](const auto&, const auto&) {};
    // See Reloader::rejection(). Must be thread-safe.
    std::function<std::optional<ReloadRejection>()> reload_rejection = [] { return std::nullopt; };
  };

  // Determines the node's identity (bootstrap.h), opens the data directory, listens for peers and
  // starts the threads. Error messages are suitable for display to the user. Returns Cancelled if
  // shutdown was requested. `logger` and `clock` must outlive the node.
  static absl::StatusOr<std::unique_ptr<Node>> Start(const NodeOptions& options, Logger* logger,
                                                     const Clock* clock, Callbacks callbacks);

  // Fails pending requests with kStopped, stops the threads, and flushes the storage engine so that
  // the next startup does not have to replay the log. No other thread may be using the node or its
  // backend.
  ~Node();

  // Returns the backend that the etcd API services call into.
  cluster::Backend& backend() const { return *member_; }

  const cluster::MembershipTracker& membership() const { return membership_; }
  // Returns the members that the latest changes have removed. A name is empty if it is unknown.
  std::vector<cluster::Member> RemovedMembers() const;
  const HealthMonitor& health() const { return *health_; }
  const ElectionRecorder& elections() const { return *elections_; }
  const storage::DiskBudget& disk_budget() const { return disk_budget_; }

  // Transfers leadership if this node is the leader and a successor is available. Blocks for at
  // most one election timeout.
  void Resign();

  // Begins a shutdown. Blocks for up to --quorum-stop-timeout while the other voters would lose
  // their quorum without this member, so that there is time to remove it.
  void WaitUntilDispensable();

  // Fails all pending and future client requests with kStopped.
  void RejectClients();

  // Refreshes the metrics that are computed on demand, and returns all metrics.
  std::vector<prometheus::MetricFamily> metrics();

  // Returns the observer that api::ClientServer uses to record RPC metrics.
  api::CallObserver* call_observer() { return &metrics_.calls; }
  PeerEndpoint& peer_endpoint() { return *peer_endpoint_; }
  // Dates tokens, writes and backups, so that one wrong clock affects none of them.
  const Clock& cluster_clock() const { return cluster_clock_; }

 private:
  Node(const NodeOptions& options, const NodeIdentity& identity,
       std::unique_ptr<datadir::DataDir> data_dir, const storage::DiskBudget& disk_budget,
       Logger* logger, const Clock* clock, const Callbacks& callbacks);

  void StartMember(paxos::RecoveredState recovered, group::FatalHandler fatal);
  void StartHealthMonitor(const Callbacks& callbacks);
  // Starts periodic housekeeping, such as disk space checks.
  void StartMaintenance(group::FatalHandler fatal);
  // Asks the other voters whether they form a healthy quorum. Blocks for up to an election timeout.
  bool CanOthersServe();
  // Returns true if a state that was unreadable at startup should be tried again.
  bool ShouldRetryState();
  cluster::LoadReport MeasureLoad();
  // Starts to fetch the leader's record of its election, unless this node already has all of it.
  void CopyElectionRecord();
  std::string MemberName(NodeId id) const;  // Returns the ID if the name is unknown.
  // Stores the cluster UUID and the URLs of the other members next to the log. A member that loses
  // its state needs them to find its cluster. Thread-safe.
  void RecordClusterFiles();

  const NodeOptions options_;
  const storage::DiskBudget disk_budget_;
  Logger* const logger_;
  const Clock* const clock_;
  ClusterClock cluster_clock_{clock_};

  // The order matters, because later fields use earlier ones.
  const std::unique_ptr<datadir::DataDir> data_dir_;
  NodeMetrics metrics_;
  absl::Mutex cluster_files_mutex_;
  std::vector<std::string> recorded_peer_urls_ ABSL_GUARDED_BY(cluster_files_mutex_);
  MonotonicTime last_leader_time_ = clock_->Monotonic();  // Used by ShouldRetryState().
  LoadMeter load_meter_;
  cluster::StatusCache status_cache_;
  cluster::MembershipTracker membership_;
  const std::shared_ptr<ElectionRecorder> elections_;
  std::unique_ptr<PeerEndpoint> peer_endpoint_;
  sharding::ShardTransport shard_transport_;
  std::optional<ThreadWorkerFactory> threads_;
  std::unique_ptr<cluster::LocalMember> member_;  // Null only if Start() fails.
  std::optional<cluster::DiskSpaceMonitor> disk_space_monitor_;
  std::optional<cluster::AlarmCleaner> alarm_cleaner_;
  std::optional<ShardMonitor> shard_monitor_;
  std::optional<HealthMonitor> health_;
  std::unique_ptr<Worker> health_worker_;
  std::unique_ptr<Worker> maintenance_worker_;
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_NODE_H_
