#include "services/node/node.h"

#include <algorithm>
#include <functional>
#include <thread>
#include <utility>
#include <vector>

#include "common/base/random.h"
#include "common/tls/tls_context.h"
#include "services/cluster/membership/identity.h"
#include "services/peers/calls/peer_calls.h"

namespace synod::node {
namespace {

constexpr int kNoLeaderTimeoutFactor = 3;

// Interval between disk space checks. A fast disk can write tens of MiB in this time.
constexpr absl::Duration kMaintenanceInterval = absl::Milliseconds(250);

int CpuCoreCount() {
  return std::max(1, static_cast<int>(std::thread::hardware_concurrency()));
}

std::vector<std::string> UrlStrings(const std::vector<Url>& urls) {
  std::vector<std::string> texts;
  for (const Url& url : urls) texts.push_back(url.ToString());
  return texts;
}

cluster::NodeStatus MakeStaticStatus(const NodeOptions& options, const NodeIdentity& self) {
  cluster::NodeStatus status;
  status.cluster = self.cluster;
  status.self = self.self;
  status.name = options.name;
  status.db_size_quota_bytes = options.quota_backend_bytes;
  return status;
}

cluster::ClusterIdentity::Options IdentityOptions(const NodeIdentity& self, const DataDir& data) {
  cluster::ClusterIdentity::Options options{.uuid = data.cluster_uuid(),
                                            .incarnation = data.log()->incarnation(),
                                            .peer_incarnations = data.log()->State().incarnations,
                                            .restored = self.restored};
  if (self.initial_configuration)
    options.bootstrap_members.insert(self.initial_configuration->voters().begin(),
                                     self.initial_configuration->voters().end());
  return options;
}

}  // namespace

absl::StatusOr<std::unique_ptr<Node>> Node::Start(const NodeOptions& options, Logger* log,
                                                  const Clock* clock, Callbacks callbacks) {
  std::shared_ptr<TlsContext> client_tls;
  if (options.may_dial_tls) {
    auto loaded = TlsContext::Load(TlsContext::Side::kClient, options.peer_tls, clock, log);
    if (!loaded.ok()) return loaded.status();
    client_tls = *std::move(loaded);
  }
  auto self = Bootstrap(options, NetworkJoinCallbacks(clock, callbacks.stop_requested, client_tls));
  if (!self.ok()) return self.status();
  auto data =
      DataDir::Open({options.data_dir, self->cluster, self->self, self->initial_configuration,
                     RandomNumber(), callbacks.stop_requested});
  if (!data.ok()) return data.status();
  for (const std::string& warning : (*data)->warnings()) log->Warn(warning);
  paxos::RecoveredState recovered = (*data)->TakeRecoveredState();
  if (recovered.configurations.empty() && !self->running_cluster) {
    // Use a new timeout because reading a large log or snapshot may have taken minutes.
    auto running =
        DiscoverCluster(options, NetworkJoinCallbacks(clock, callbacks.stop_requested, client_tls),
                        (*data)->cluster_uuid());
    if (absl::IsUnavailable(running.status())) {
      return absl::UnavailableError(absl::StrCat(
          "this member has no state and must fetch it, but ", running.status().message(),
          "; if the membership has changed, list the current members in --initial-cluster and set "
          "--initial-cluster-state=existing"));
    }
    if (!running.ok()) return running.status();
    if (running->cluster != self->cluster || running->self != self->self) {
      return absl::FailedPreconditionError(absl::StrCat(
          "--data-dir ", options.data_dir,
          " belongs to a member that is no longer in the cluster; start this node with ",
          "an empty data directory"));
    }
    self->running_cluster = *std::move(running);
  }
  if (self->running_cluster) {
    const absl::Status recorded = (*data)->RecordClusterUuid(self->running_cluster->cluster_uuid);
    if (!recorded.ok()) return recorded;
  }
  std::unique_ptr<Node> node(
      new Node(options, *std::move(self), *std::move(data), log, clock, std::move(callbacks)));
  if (auto status = node->Listen(std::move(client_tls)); !status.ok()) return status;
  node->StartGroup(std::move(recovered));
  return node;
}

Node::Node(const NodeOptions& options, NodeIdentity self, std::unique_ptr<DataDir> data,
           Logger* log, const Clock* clock, Callbacks callbacks)
    : options_(options),
      node_identity_(std::move(self)),
      logger_(log),
      clock_(clock),
      callbacks_(std::move(callbacks)),
      data_dir_(std::move(data)),
      cluster_identity_(IdentityOptions(node_identity_, *data_dir_), clock),
      status_cache_(MakeStaticStatus(options_, node_identity_)),
      members_(node_identity_.self, {}, node_identity_.join_version()),
      load_meter_(CpuCoreCount()),
      log_writer_({data_dir_->log(), &metrics_.group, log, clock},
                  threads_.New(group::WorkerKind::kLog), callbacks_.fatal),
      snapshots_(
          {data_dir_->path() + "/snapshots", node_identity_.cluster}, storage::Env::Posix(),
          [this](const std::string& dir) { return kv_group().applier().Checkpoint(dir); }, clock),
      maintenance_worker_(threads_.New(group::WorkerKind::kMaintenance)) {
  status_cache_.SetIntroduction(node_identity_.self,
                                {options_.name, UrlStrings(options_.advertise_client_urls)});
}

absl::Status Node::Listen(std::shared_ptr<TlsContext> client_tls) {
  peers::PeerTransportOptions transport;
  transport.cluster = node_identity_.cluster;
  transport.self = node_identity_.self;
  transport.listen = options_.listen_peer_url.address.ToString();
  transport.logger = logger_;
  transport.client_tls = std::move(client_tls);
  if (options_.listen_peer_url.scheme == "https") {
    auto loaded = TlsContext::Load(TlsContext::Side::kServer, options_.peer_tls, clock_, logger_);
    if (!loaded.ok()) return loaded.status();
    transport.server_tls = *std::move(loaded);
  } else if (!options_.peer_tls.empty()) {
    logger_
        ->Warn("the peer port accepts plaintext; the peer TLS files apply only to https peer URLs")
        .With("listen_peer_url", options_.listen_peer_url.ToString());
  }
  transport.introduction = {options_.name, UrlStrings(options_.advertise_client_urls)};
  transport.configuration_version = [this] { return members_.version(); };
  transport.identity_for = [this](NodeId peer) { return cluster_identity_.IdentityFor(peer); };
  transport.accept_identity = std::bind_front(&Node::AcceptIdentity, this);
  transport.on_peer_introduced = [this](NodeId peer, cluster::PeerIntroduction introduction) {
    status_cache_.SetIntroduction(peer, std::move(introduction));
  };
  transport.on_link_changed = [this](NodeId peer, const absl::Status& status) {
    OnLinkChanged(peer, status);
  };
  transport.join = [this](const auto& peer_urls) { return HandleJoin(peer_urls); };
  transport.open_snapshot =
      [this](Slot at_least,
             uint64_t id) -> absl::StatusOr<std::shared_ptr<const group::SnapshotSource>> {
    if (!started_.load()) return absl::UnavailableError("this node is starting");
    return snapshots_.Open(at_least, id);
  };
  transport.hash_store = [this](kv::Revision revision,
                                kv::IsCancelled is_cancelled) -> absl::StatusOr<kv::HashResponse> {
    if (!started_.load()) return absl::UnavailableError("this node is starting");
    return HashStore(revision, is_cancelled);
  };
  transport.change_members = [this](cluster::MemberChange change, absl::Duration timeout,
                                    cluster::MemberChangeCallback done) {
    return HandleForwardedChange(std::move(change), timeout, std::move(done));
  };
  transport.query_leases = [this](std::vector<cluster::LeaseQuery> queries, absl::Duration timeout,
                                  const cluster::LeaseResultsCallback& done) {
    if (!started_.load()) return done(std::vector<cluster::LeaseResult>(queries.size()));
    lessor_->Query(std::move(queries), clock_->Monotonic() + timeout, done);
  };
  auto started = peers::PeerTransport::Start(
      std::move(transport),
      [this](std::vector<paxos::Message> messages) { Receive(std::move(messages)); });
  if (!started.ok()) return started.status();
  transport_ = *std::move(started);
  return absl::OkStatus();
}

void Node::StartGroup(paxos::RecoveredState recovered) {
  if (!recovered.configurations.empty()) {
    members_.Set(recovered.configurations);
    PublishMembers(recovered.configurations);
  }
  if (node_identity_.running_cluster) {
    for (const auto& [peer, urls] : node_identity_.running_cluster->peers)
      recovered.contacts.push_back(peer);
  }
  logger_->Info("recovered")
      .With("node", HexId(node_identity_.self))
      .With("cluster", HexId(node_identity_.cluster))
      .With("cluster_uuid", cluster_identity_.uuid().ToString())
      .With("promised", recovered.promised)
      .With("applied", recovered.applied)
      .With("chosen_beyond", recovered.chosen.size())
      .With("accepted_beyond", recovered.accepted.size())
      .With("unknown", recovered.lost_votes.size());

  const group::Ticks ticks(options_.heartbeat_interval, options_.election_timeout);
  paxos::ReplicaOptions replica;
  replica.self = node_identity_.self;
  replica.seed = RandomNumber();
  replica.candidate_uuid = cluster_identity_.GenerateCandidateUuid();
  ticks.ApplyTo(replica);

  group::Group::Options options{
      .self = node_identity_.self,
      .driver = {.ticks = ticks,
                 .no_leader_timeout = kNoLeaderTimeoutFactor * options_.election_timeout,
                 .max_log_bytes = static_cast<uint64_t>(options_.max_log_bytes)},
      .applier = {.self = node_identity_.self,
                  .window = replica.window,
                  .flush_threshold_slots = static_cast<uint64_t>(options_.snapshot_count)},
      .first_sequence = RandomNumber(),
      .completion_workers = static_cast<size_t>(std::clamp(CpuCoreCount(), 2, 8))};
  group::Group::Recovered group_state{recovered.vote_floor, recovered.configurations};
  group_threads_.emplace(transport_->loop());
  group_ = std::make_unique<group::Group>(
      options,
      group::Group::Deps{&*group_threads_, data_dir_->log(), &log_writer_, data_dir_->state(), this,
                         &metrics_.group, logger_, clock_},
      paxos::Replica::New(std::move(replica), std::move(recovered)), std::move(group_state));
  snapshot_receiver_.emplace(
      node_identity_.cluster,
      cluster::SnapshotReceiver::Deps{data_dir_->state_directories(), data_dir_->state(),
                                      &kv_group().applier(), logger_, clock_},
      [this](Slot slot) { return TruncateLogDurably(slot); }, callbacks_.fatal);

  // Create all handlers before accepting requests from peers and clients.
  defragment_pool_.emplace(1, 1);
  connect_pool_.emplace(1, 2);
  snapshot_fetch_pool_.emplace(1, 2);
  peer_call_pool_.emplace(1, 256);
  disk_space_monitor_.emplace(
      cluster::DiskSpaceMonitor::Limits{static_cast<uint64_t>(options_.disk_reserve_bytes),
                                        static_cast<uint64_t>(options_.quota_backend_bytes)},
      cluster::DiskSpaceMonitor::Probes{[this] { return FreeBytes(options_.data_dir); },
                                        [this] { return data_dir_->log()->low_on_space(); }},
      this, logger_);
  StartLeaderTasks();
  log_writer_.Start();
  group_->Start();
  maintenance_worker_->Start([this] { return RunMaintenance(); });
  started_.store(true);
  connect_pool_->Post([this] { ConnectToMembers(); });
}

void Node::StartLeaderTasks() {
  const group::Ticks ticks(options_.heartbeat_interval, options_.election_timeout);
  member_changes_.emplace(
      cluster::MemberChanges::Options{node_identity_.self, options_.election_timeout,
                                      ticks.election_ticks()},
      cluster::MemberChanges::Deps{&kv_group().leader_tasks(), &members_, &status_cache_, logger_,
                                   clock_},
      cluster::MemberChanges::Callbacks{
          [this](absl::Duration deadline, group::ReadCallback done) {
            kv_group().AwaitReadable(deadline, std::move(done));
          },
          [this](std::string payload, absl::Duration deadline, group::ProposeCallback done) {
            kv_group().Propose(paxos::CommandKind::kConfiguration, std::move(payload), deadline,
                               std::move(done));
          },
          [this](NodeId to) { kv_group().TransferLeadership(to); },
          [this](NodeId leader, const cluster::MemberChange& change, absl::Duration deadline,
                 const auto& done) {
            const bool posted = peer_call_pool_->Post([=, this] {
              const absl::Duration remaining = deadline - clock_->Monotonic();
              // The caller has timed out, so the change must not take effect later.
              if (remaining <= absl::ZeroDuration())
                return done(absl::FailedPreconditionError(
                    "deadline exceeded before the change was forwarded"));
              done(peers::ForwardMemberChange({transport_.get(), leader}, change, remaining,
                                              [this] { return stopping_.load(); }));
            });
            if (!posted) done(absl::FailedPreconditionError("too many pending membership changes"));
          },
      });
  lessor_.emplace(cluster::Lessor::Options{.election_timeout = options_.election_timeout},
                  &kv_group());
  lease_link_.emplace(transport_.get(), options_.election_timeout);
  lease_router_.emplace(LeaseRouter::Deps{&kv_group().leader_tasks(), &*lessor_, &*lease_link_,
                                          &status_cache_, clock_});
  if (options_.corrupt_check_time > absl::ZeroDuration()) {
    corruption_checker_.emplace(
        options_.corrupt_check_time, &kv_group(),
        [this](const cluster::CorruptionChecker::HashQuery& query, const auto& done) {
          const bool posted = peer_call_pool_->Post([=, this] { done(FetchMemberHash(query)); });
          if (!posted) done(absl::ResourceExhaustedError("too many pending hash requests"));
        });
  }
  if (options_.retention_period > absl::ZeroDuration() || options_.retention_revisions > 0) {
    compactor_.emplace(
        cluster::Compactor::Retention{options_.retention_period, options_.retention_revisions},
        &kv_group());
  }
}

absl::Duration Node::RunMaintenance() {
  disk_space_monitor_->Poll();
  snapshots_.RemoveIdle();
  RecordClusterUuid();
  return kMaintenanceInterval;
}

// A failure is not fatal because the replicated state holds the UUID and the write is retried.
void Node::RecordClusterUuid() {
  if (auto status = data_dir_->RecordClusterUuid(cluster_identity_.uuid()); !status.ok()) {
    logger_->Warn("cannot record the cluster UUID").With("error", status.message());
  }
}

Node::~Node() {
  stopping_.store(true);
  started_.store(false);
  snapshots_.Stop();
  if (group_) group_->RejectCalls();
  maintenance_worker_->Stop();
  if (snapshot_receiver_) snapshot_receiver_->Cancel();
  defragment_pool_.reset();
  if (group_) group_->Stop();
  snapshot_fetch_pool_.reset();  // The group can request a snapshot until it has stopped.
  peer_call_pool_.reset();
  lease_link_.reset();
  log_writer_.Stop();
  connect_pool_.reset();
  transport_.reset();
  RecordClusterUuid();
  if (auto status = data_dir_->state()->Get()->engine->Flush(); !status.ok()) {
    logger_->Error("flushing the state engine failed").With("error", status.message());
  }
}

}  // namespace synod::node
