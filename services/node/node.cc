#include "services/node/node.h"

#include <algorithm>
#include <string>
#include <thread>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/random.h"
#include "common/sync/steady_wait.h"
#include "common/tls/tls_context.h"
#include "services/node/disk/cluster_files.h"

namespace synod::node {
namespace {

// Number of election timeouts that client requests wait for a leader.
constexpr int kNoLeaderTimeoutFactor = 3;

// Interval between disk space checks. A fast disk can write tens of MiB in this time.
constexpr absl::Duration kMaintenanceInterval = absl::Milliseconds(250);

int CpuCoreCount() {
  return std::max(1, static_cast<int>(std::thread::hardware_concurrency()));
}

// Obtains the membership from the running cluster, for a member that has a log but no state.
absl::StatusOr<RunningCluster> RediscoverCluster(const NodeOptions& options,
                                                 const JoinCallbacks& callbacks,
                                                 const NodeIdentity& identity, ClusterUuid uuid) {
  auto running = DiscoverCluster(options, callbacks, uuid);
  if (absl::IsUnavailable(running.status())) {
    return absl::UnavailableError(absl::StrCat(
        "this member has no state and must fetch it, but ", running.status().message(),
        "; if the membership has changed, list the current members in --initial-cluster and set "
        "--initial-cluster-state=existing"));
  }
  if (running.ok() && (running->cluster != identity.cluster || running->self != identity.self)) {
    return absl::FailedPreconditionError(
        absl::StrCat("--data-dir ", options.data_dir,
                     " belongs to a member that is no longer in the cluster; start this node with "
                     "an empty data directory"));
  }
  return running;
}

cluster::NodeStatus MakeStaticStatus(const NodeOptions& options, const NodeIdentity& identity) {
  cluster::NodeStatus status;
  status.cluster = identity.cluster;
  status.self = identity.self;
  status.name = options.name;
  status.db_size_quota_bytes = options.quota_backend_bytes;
  return status;
}

cluster::MembershipTracker::Options MakeMembershipOptions(const NodeIdentity& identity,
                                                          const DataDir& data_dir) {
  cluster::MembershipTracker::Options options{
      .cluster = identity.cluster,
      .self = identity.self,
      .identity = {.uuid = data_dir.cluster_uuid(),
                   .incarnation = data_dir.log()->incarnation(),
                   .peer_incarnations = data_dir.log()->State().incarnations,
                   .restored = identity.restored}};
  if (identity.initial_configuration) {
    const std::vector<NodeId>& voters = identity.initial_configuration->voters();
    options.identity.bootstrap_members.insert(voters.begin(), voters.end());
  }
  if (identity.running_cluster) {
    options.join_version = identity.running_cluster->configuration_version;
    options.join_peers = identity.running_cluster->peers;
  }
  return options;
}

absl::Status WipedError(const std::string& data_dir, NodeId self) {
  return absl::FailedPreconditionError(absl::StrCat(
      "the other members have recorded a different log for this member: --data-dir ", data_dir,
      " was wiped or replaced, and its promises are lost. If it is still a member, remove it "
      "(synodctl member remove ",
      HexId(self),
      "), add it again (synodctl member add), and start it with an empty data directory and "
      "--initial-cluster-state=existing. If the cluster has never been available, empty the data "
      "directories of all members and restart them instead"));
}

absl::Status DuplicateClusterError(NodeId self, NodeId peer, ClusterUuid existing_uuid) {
  return absl::FailedPreconditionError(absl::StrCat(
      "this node started with an empty data directory to bootstrap a new cluster, but member ",
      HexId(peer), " of the existing cluster ", existing_uuid.ToString(),
      " still lists it as a member. To rejoin, run 'synodctl member remove ", HexId(self),
      "' and 'synodctl member add' there, empty the data directory, and start this node with "
      "--initial-cluster-state=existing"));
}

cluster::MembershipTracker::Callbacks MakeStopCallbacks(const std::string& data_dir, NodeId self,
                                                        Logger* logger,
                                                        const Node::Callbacks& callbacks) {
  const auto on_wiped = [=] { callbacks.fatal("joining the cluster", WipedError(data_dir, self)); };
  const auto on_duplicate_cluster = [=](NodeId peer, ClusterUuid existing_uuid) {
    const absl::Status error = DuplicateClusterError(self, peer, existing_uuid);
    const absl::Status marked =
        MarkDuplicateCluster(storage::Env::Posix(), data_dir, error.message());
    if (!marked.ok()) {
      logger->Error("cannot write the duplicate-cluster marker").With("error", marked.message());
    }
    callbacks.fatal("bootstrapping a cluster", error);
  };
  return {callbacks.on_removed, on_wiped, on_duplicate_cluster};
}

}  // namespace

absl::StatusOr<std::unique_ptr<Node>> Node::Start(const NodeOptions& options, Logger* logger,
                                                  const Clock* clock, Callbacks callbacks) {
  std::shared_ptr<TlsContext> client_tls;
  if (options.may_dial_tls) {
    auto loaded = TlsContext::Load(TlsContext::Side::kClient, options.peer_tls, clock, logger);
    if (!loaded.ok()) return loaded.status();
    client_tls = *std::move(loaded);
  }
  // Each use starts a new timeout, because opening the data directory may take minutes.
  const auto join_callbacks = [&] {
    return NetworkJoinCallbacks(clock, callbacks.stop_requested, client_tls);
  };
  auto identity = Bootstrap(options, join_callbacks());
  if (!identity.ok()) return identity.status();
  auto opened =
      DataDir::Open({options.data_dir, identity->cluster, identity->self,
                     identity->initial_configuration, RandomNumber(), callbacks.stop_requested});
  if (!opened.ok()) return opened.status();
  std::unique_ptr<DataDir> data_dir = *std::move(opened);
  for (const std::string& warning : data_dir->warnings()) logger->Warn(warning);

  paxos::RecoveredState recovered = data_dir->TakeRecoveredState();
  if (recovered.configurations.empty() && !identity->running_cluster) {
    auto running =
        RediscoverCluster(options, join_callbacks(), *identity, data_dir->cluster_uuid());
    if (!running.ok()) return running.status();
    identity->running_cluster = *std::move(running);
  }
  if (const std::optional<RunningCluster>& running = identity->running_cluster) {
    if (auto status = data_dir->RecordClusterUuid(running->cluster_uuid); !status.ok()) {
      return status;
    }
    for (const auto& [peer, urls] : running->peers) recovered.contacts.push_back(peer);
  }

  std::unique_ptr<Node> node(
      new Node(options, *identity, std::move(data_dir), logger, clock, callbacks));
  auto peer_endpoint = PeerEndpoint::Listen(
      options, {&node->membership_, &node->status_cache_, client_tls, logger, clock});
  if (!peer_endpoint.ok()) return peer_endpoint.status();
  node->peer_endpoint_ = *std::move(peer_endpoint);
  node->StartMember(std::move(recovered), callbacks.fatal);
  node->StartMaintenance();
  return node;
}

Node::Node(const NodeOptions& options, const NodeIdentity& identity,
           std::unique_ptr<DataDir> data_dir, Logger* logger, const Clock* clock,
           const Callbacks& callbacks)
    : options_(options),
      logger_(logger),
      clock_(clock),
      data_dir_(std::move(data_dir)),
      load_meter_(CpuCoreCount()),
      status_cache_(MakeStaticStatus(options, identity)),
      membership_(MakeMembershipOptions(identity, *data_dir_), {&status_cache_, logger, clock},
                  MakeStopCallbacks(options.data_dir, identity.self, logger, callbacks)) {}

void Node::StartMember(paxos::RecoveredState recovered, group::FatalHandler fatal) {
  const cluster::NodeStatus status = status_cache_.Read(clock_->Monotonic());
  logger_->Info("recovered")
      .With("node", HexId(status.self))
      .With("cluster", HexId(status.cluster))
      .With("cluster_uuid", membership_.identity().uuid().ToString())
      .With("promised", recovered.promised)
      .With("applied", recovered.applied)
      .With("chosen_beyond", recovered.chosen.size())
      .With("accepted_beyond", recovered.accepted.size())
      .With("unknown", recovered.lost_votes.size());

  const group::Ticks ticks(options_.heartbeat_interval, options_.election_timeout);
  paxos::ReplicaOptions replica;
  replica.self = status.self;
  replica.seed = RandomNumber();
  replica.candidate_uuid = membership_.identity().GenerateCandidateUuid();
  ticks.ApplyTo(replica);

  const cluster::LocalMember::Options options{
      .group = {.self = status.self,
                .driver = {.ticks = ticks,
                           .no_leader_timeout = kNoLeaderTimeoutFactor * options_.election_timeout,
                           .max_log_bytes = static_cast<uint64_t>(options_.max_log_bytes)},
                .applier = {.self = status.self,
                            .window = replica.window,
                            .flush_threshold_slots =
                                static_cast<uint64_t>(options_.snapshot_count)},
                .first_sequence = RandomNumber(),
                .completion_workers = static_cast<size_t>(std::clamp(CpuCoreCount(), 2, 8))},
      .election_timeout = options_.election_timeout,
      .corruption_check_interval = options_.corrupt_check_time,
      .retention = {options_.retention_period, options_.retention_revisions}};
  group::Group::Recovered group_state{recovered.vote_floor, recovered.configurations};
  threads_.emplace(peer_endpoint_->loop());
  member_ = std::make_unique<cluster::LocalMember>(
      options,
      cluster::LocalMember::Deps{&*threads_, data_dir_->log(), data_dir_->state(),
                                 data_dir_->state_storage(), &membership_, &status_cache_,
                                 peer_endpoint_->client(), &metrics_.group, logger_, clock_},
      cluster::LocalMember::Callbacks{std::move(fatal), [this] { return MeasureLoad(); },
                                      RandomNumber},
      paxos::Replica::New(std::move(replica), std::move(recovered)), std::move(group_state));
  // Serve first, so that no message is dropped once the member has connected to its peers.
  peer_endpoint_->Serve(member_.get());
  member_->Start();
}

void Node::StartMaintenance() {
  disk_space_monitor_.emplace(
      cluster::DiskSpaceMonitor::Limits{static_cast<uint64_t>(options_.disk_reserve_bytes),
                                        static_cast<uint64_t>(options_.quota_backend_bytes)},
      cluster::DiskSpaceMonitor::Probes{[this] { return FreeBytes(options_.data_dir); },
                                        [this] { return data_dir_->log()->low_on_space(); }},
      member_.get(), logger_);
  maintenance_worker_ = threads_->New(group::WorkerKind::kMaintenance);
  maintenance_worker_->Start([this] {
    disk_space_monitor_->Poll();
    peer_endpoint_->RemoveIdleSnapshots();
    RecordClusterUuid();
    return kMaintenanceInterval;
  });
}

Node::~Node() {
  if (member_ != nullptr) {
    peer_endpoint_->StopServing();
    RejectClients();
    maintenance_worker_->Stop();
    member_->Stop();
  }
  peer_endpoint_.reset();  // Its threads may still be using the member.
  RecordClusterUuid();
  if (auto status = data_dir_->state()->Get()->engine->Flush(); !status.ok()) {
    logger_->Error("flushing the state engine failed").With("error", status.message());
  }
}

void Node::Resign() {
  const auto done = std::make_shared<Event>();
  member_->Resign(clock_->Monotonic() + options_.election_timeout, [done] { done->Notify(); });
  done->WaitWithTimeout(options_.election_timeout);
}

void Node::RejectClients() {
  peer_endpoint_->CancelCalls();
  member_->RejectClients();
}

std::vector<prometheus::MetricFamily> Node::metrics() {
  group::Group& replica_group = member_->group();
  replica_group.UpdateMetrics();
  metrics_.log_bytes.Set(static_cast<double>(replica_group.log_writer().size_bytes()));
  metrics_.log_backlog_bytes.Set(static_cast<double>(replica_group.log_writer().backlog_bytes()));
  metrics_.database_bytes.Set(static_cast<double>(data_dir_->state()->Get()->engine->SizeBytes()));
  metrics_.cpu_seconds.Set(absl::ToDoubleSeconds(ProcessCpuTime()));
  metrics_.log_lines_dropped.Set(static_cast<double>(logger_->dropped_total()));
  return metrics_.registry.Collect();
}

cluster::LoadReport Node::MeasureLoad() {
  cluster::LoadReport load = load_meter_.Report(
      clock_->Monotonic(), {ProcessCpuTime(), static_cast<double>(metrics_.calls.finished_total()),
                            static_cast<double>(metrics_.calls.errors_total())});
  load.requests_in_flight = metrics_.calls.in_flight();
  return load;
}

// A failure is not fatal because the replicated state holds the UUID and the write is retried.
void Node::RecordClusterUuid() {
  if (auto status = data_dir_->RecordClusterUuid(membership_.identity().uuid()); !status.ok()) {
    logger_->Warn("cannot record the cluster UUID").With("error", status.message());
  }
}

}  // namespace synod::node
