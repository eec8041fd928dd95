#include "services/node/node.h"

#include <sys/eventfd.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <map>
#include <ranges>
#include <string>
#include <utility>

#include "absl/status/status.h"
#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "common/base/cluster_uuid.h"
#include "common/base/escaping.h"
#include "common/base/ids.h"
#include "common/base/random.h"
#include "common/base/status_macros.h"
#include "common/base/steady_wait.h"
#include "common/limits/resource_limits.h"
#include "common/metrics/metrics_endpoint.h"
#include "common/net/liveness.h"
#include "services/node/auto_tls.h"
#include "services/node/datadir/cluster_files.h"
#include "services/node/datadir/wal_dir.h"
#include "services/node/force_new_cluster.h"
#include "services/replication/cluster/maintenance/corruption_checker.h"
#include "services/replication/cluster/membership/member_attributes.h"
#include "services/replication/peers/peer_calls.h"
#include "services/sharding/protocol/shard_member.h"
#include "services/storage/read_watch.h"
#include "services/store/kv/command/command.h"

namespace synod::node {
namespace {

absl::Status DataDirWipedError(const std::string& data_dir, NodeId self) {
  return absl::FailedPreconditionError(absl::StrCat(
      "the other members remember a different log for this member: --data-dir ", data_dir,
      " was wiped or replaced, so its Paxos state is lost. If this node is still a member, remove "
      "it (synodctl member remove ",
      HexId(self),
      "), add it again (synodctl member add), and start it with an empty data directory and "
      "--initial-cluster-state=existing. If you have just added it again, only empty the "
      "directory. If the cluster has never been available, empty the data "
      "directories of all members and restart them instead"));
}

absl::Status DuplicateClusterError(NodeId self, NodeId peer, ClusterUuid existing_uuid) {
  return absl::FailedPreconditionError(absl::StrCat(
      "this node started with an empty data directory to bootstrap a new cluster, but member ",
      HexId(peer), " of the existing cluster ", existing_uuid.ToString(),
      " still lists it as a member. To rejoin, run 'synodctl member remove ", HexId(self),
      "' and 'synodctl member add' in that cluster, empty the data directory, and start this node "
      "with --initial-cluster-state=existing"));
}

// How long a client request waits for a leader, as a multiple of the election timeout.
constexpr int kNoLeaderTimeoutFactor = 3;

// How long an operation may run before the member is stalled, as a multiple of the election
// timeout. A stalled member reports itself as unhealthy, so that clients move to another one.
constexpr int kStallTimeoutFactor = 3;

// See DiskSpaceMonitor::Limits::settle_time. It covers an election among the other members.
constexpr int kSettleTimeFactor = 2;

bool LacksDescriptors() {
  const int descriptor = eventfd(0, EFD_CLOEXEC);
  if (descriptor < 0) return errno == EMFILE || errno == ENFILE;
  close(descriptor);
  return false;
}

int CpuCoreCount() {
  return ResourceLimits::ForProcess().cpus;
}

// Returns the budget for the volume of the data directory, with the sizes that flags override.
absl::StatusOr<storage::DiskBudget> MakeDiskBudget(const NodeOptions& options) {
  const absl::StatusOr<storage::VolumeSpace> volume = datadir::MeasureVolumes(options.data_dir);
  if (!volume.ok()) {
    return absl::Status(volume.status().code(),
                        absl::StrCat("--data-dir ", volume.status().message()));
  }
  storage::DiskBudget budget = storage::DiskBudgetFor(volume->total_bytes);
  budget.reserve_bytes = options.disk_reserve_bytes.value_or(budget.reserve_bytes);
  budget.max_log_bytes = options.max_log_bytes.value_or(budget.max_log_bytes);
  return budget;
}

// Returns the token that automatic joins must present, and records it. A joining node tries every
// member, so one member that fell back to the default token would admit nodes of other clusters.
std::string ResolveClusterToken(const NodeOptions& options, const NodeIdentity& identity,
                                Logger& logger) {
  storage::Env* const env = storage::Env::Posix();
  const auto recorded = datadir::ReadClusterToken(env, options.data_dir);
  if (!recorded.ok()) {
    logger.Warn("cannot read the cluster token").With("error", recorded.status().message());
  }
  const std::string inherited =
      identity.running_cluster ? identity.running_cluster->cluster_token : "";
  // The first real token wins. The default token and the marker of a lost one are only fallbacks.
  std::string token;
  for (const std::string& candidate :
       {options.initial_cluster_token, recorded.value_or(""), inherited}) {
    if (candidate.empty() || candidate == kDefaultClusterToken) continue;
    token = candidate;
    if (token != cluster::kLostClusterToken) break;
  }
  if (token.empty() && recorded.ok()) return options.initial_cluster_token;
  if (!recorded.ok() && (token.empty() || token == cluster::kLostClusterToken)) {
    token = std::string(cluster::kLostClusterToken);  // Keep the files, which may become readable.
  } else if (const auto status = datadir::WriteClusterToken(env, options.data_dir, token);
             !status.ok()) {
    logger.Warn("cannot record the cluster token").With("error", status.message());
  }
  if (token == cluster::kLostClusterToken)
    logger.Error(
        "the cluster token is unknown; set --initial-cluster-token to accept automatic joins");
  return token;
}

datadir::DataDir::Options MakeDataDirOptions(const NodeOptions& options,
                                             const NodeIdentity& identity,
                                             const storage::DiskBudget& budget,
                                             const Node::Callbacks& callbacks, Logger* logger) {
  const uint64_t memory_bytes = options.storage_memory_bytes.value_or(
      datadir::DefaultStorageMemoryBytes(ResourceLimits::ForProcess().memory_bytes));
  datadir::DataDir::Options data_dir{.path = options.data_dir,
                                     .cluster = identity.cluster,
                                     .self = identity.self,
                                     .initial_configuration = identity.initial_configuration,
                                     .new_incarnation = RandomNumber(),
                                     .stop_requested = callbacks.stop_requested,
                                     .state_sizes = datadir::StateSizesFor(memory_bytes, budget),
                                     .logger = logger};
  data_dir.state_sizes.max_preload_bytes = ResourceLimits::ForProcess().memory_bytes / 4;
  data_dir.state_sizes.quota_bytes = static_cast<uint64_t>(options.quota_backend_bytes);
  data_dir.log.segment_bytes = budget.segment_bytes;
  data_dir.log.large_segment_bytes = storage::kLargeSegmentBytes;
  return data_dir;
}

std::string RecoveryCommand(const std::string& data_dir) {
  return absl::StrCat("synodctl recover ", QuoteForShell(data_dir),
                      " --snapshot FILE --skip-damaged-values");
}

// Fetches the member list from the running cluster. The list is normally stored in the database, so
// this is needed only if the member has its log but no database.
absl::StatusOr<RunningCluster> RediscoverCluster(const NodeOptions& options,
                                                 const JoinCallbacks& callbacks,
                                                 const cluster::FormerMember& member) {
  NodeOptions with_known_peers = options;
  const auto peer_urls = datadir::ReadPeerUrls(storage::Env::Posix(), options.data_dir);
  for (const Url& url : cluster::ParsePeerUrls(peer_urls.value_or(std::vector<std::string>()))) {
    with_known_peers.initial_cluster.push_back({"the member", {url}});
  }
  const auto is_self = [&](const ClusterMember& seed) { return seed.name == options.name; };
  if (std::ranges::all_of(with_known_peers.initial_cluster, is_self)) {
    RETURN_IF_ERROR(peer_urls.status());
    return absl::DataLossError(
        "this member has no usable database and knows no other member; list the other members in "
        "--initial-cluster, or save the readable keys with: " +
        RecoveryCommand(options.data_dir));
  }
  auto discovered = DiscoverCluster(with_known_peers, callbacks, member.cluster_uuid);
  if (discovered.ok() && (discovered->cluster != member.cluster ||
                          (discovered->self != member.id &&
                           discovered->configuration_version <= member.configuration_version))) {
    discovered = absl::UnavailableError(
        "the members that responded are outdated or belong to another cluster");
  }
  if (absl::IsUnavailable(discovered.status())) {
    return absl::UnavailableError(absl::StrCat(
        "this member has no database and must fetch one from a peer, but ",
        discovered.status().message(),
        "; if the membership has changed, list the current members in --initial-cluster"));
  }
  if (discovered.ok() && discovered->self != member.id) {
    return absl::FailedPreconditionError(
        absl::StrCat("--data-dir ", options.data_dir,
                     " belongs to a member that is no longer in the cluster; start this node with "
                     "an empty data directory"));
  }
  return discovered;
}

// Returns the membership in the quarantined state, if there is one. If every member has lost its
// state, no peer can supply the membership. The members must still start, because only a running
// member reports its damage to `synodctl doctor` and retries a state that was merely unreadable.
std::optional<RunningCluster> LastKnownCluster(const NodeIdentity& identity,
                                               const datadir::DataDir& data_dir) {
  const std::shared_ptr<group::State> state = data_dir.state()->quarantined();
  // An older state may list members that have since been replaced.
  if (state == nullptr || state->machine->applied() < data_dir.log()->State().truncated_through)
    return std::nullopt;
  const auto history = paxos::ConfigurationHistory::Parse(state->machine->configurations());
  if (!history.ok()) return std::nullopt;
  RunningCluster known;
  known.cluster = identity.cluster;
  known.self = identity.self;
  known.cluster_uuid = data_dir.cluster_uuid();
  known.configuration_version = cluster::VersionOf(*history);
  known.peers = cluster::PeerUrlsOf(*history);
  known.peers.erase(identity.self);
  return known;
}

// Calls RediscoverCluster(). With --initial-cluster-state=auto, waits for the cluster indefinitely.
// If the member turns out to have been removed, closes and retires `data_dir` and returns
// Cancelled.
absl::StatusOr<RunningCluster> FetchMembers(const NodeOptions& options,
                                            const AutoBootstrapDeps& deps,
                                            const NodeIdentity& identity,
                                            std::unique_ptr<datadir::DataDir>& data_dir) {
  // A member that joined has installed a snapshot that lists it. An older configuration that lacks
  // the member comes from a peer that has missed the join.
  const cluster::FormerMember member{identity.cluster, data_dir->cluster_uuid(), identity.self,
                                     data_dir->log()->State().truncated_through.value()};
  JoinCallbacks callbacks = NetworkJoinCallbacks(deps.clock, deps.stop_requested, deps.client_tls);
  std::optional<RunningCluster> last_known = LastKnownCluster(identity, *data_dir);
  if (!options.auto_join.enabled && !last_known)
    return RediscoverCluster(options, callbacks, member);
  callbacks.wait_for_retry = [] { return false; };  // WaitForCluster() retries instead.
  absl::StatusOr<RunningCluster> discovered;
  const absl::Status status = WaitForCluster(deps, [&] {
    discovered = RediscoverCluster(options, callbacks, member);
    if (discovered.ok() || !last_known) return discovered.status();
    // Fall back to the last known cluster, because the other members may also have lost their
    // states. A running member can report that.
    if (absl::IsUnavailable(discovered.status()) || last_known->peers.empty())
      discovered = *last_known;
    return discovered.status();
  });
  if (status.ok()) return discovered;
  if (!absl::IsFailedPrecondition(status) || !options.auto_join.enabled) return status;
  data_dir.reset();
  ASSIGN_OR_RETURN(const bool retired, RetireIfRemoved(options, deps, member, {}));
  return retired ? absl::CancelledError("member removed from cluster") : status;
}

cluster::NodeStatus MakeInitialStatus(const NodeOptions& options, const NodeIdentity& identity) {
  cluster::NodeStatus status;
  status.cluster = identity.cluster;
  status.self = identity.self;
  status.name = options.name;
  status.db_size_quota_bytes = options.quota_backend_bytes;
  return status;
}

cluster::MembershipTracker::Options MakeMembershipOptions(const NodeIdentity& identity,
                                                          const datadir::DataDir& data_dir) {
  cluster::MembershipTracker::Options options{
      .cluster = identity.cluster,
      .self = identity.self,
      .identity = {.uuid = data_dir.cluster_uuid(),
                   .incarnation = data_dir.log()->incarnation(),
                   .peer_incarnations = data_dir.log()->State().incarnations,
                   .restored = identity.restored}};
  // Only a restore or a recovery produces a state before the log has seen any ballot. A restore of
  // several members leaves a vote, but also a log that is truncated before the cluster has a UUID.
  const storage::LogState log = data_dir.log()->State();
  options.identity.is_newly_recovered =
      data_dir.state()->View()->applied() &&
      (!log.promised || (log.truncated_through && !data_dir.cluster_uuid()));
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

// Reports how large the log may grow without causing the NOSPACE alarm.
void UpdateLogRetention(cluster::LocalMember& member, const storage::DiskBudget& budget,
                        const std::string& data_dir) {
  const auto volume = datadir::MeasureVolumes(data_dir);
  if (!volume.ok()) return;  // The disk space monitor logs the error.
  const uint64_t usable_bytes = volume->free_bytes + member.group().log_writer().size_bytes();
  const uint64_t margin_bytes = budget.backup_reserve_bytes() + 2 * budget.segment_bytes;
  member.group().log_retention().SetSpace(member.Size().bytes,
                                          usable_bytes - std::min(usable_bytes, margin_bytes));
}

ActivityTotals ReadActivityTotals(const NodeMetrics& metrics) {
  const auto syncs = metrics.group.log_sync_seconds.Collect().histogram;
  return {.log_syncs = syncs.sample_count,
          .log_sync_time = absl::Seconds(syncs.sample_sum),
          .requests = metrics.calls.finished_total(),
          .slow_requests = metrics.calls.slow_total(),
          .proposals = static_cast<uint64_t>(metrics.group.proposals.Value()),
          .failed_requests = metrics.calls.errors_total(),
          .failed_writes = metrics.calls.write_errors_total()};
}

cluster::MembershipTracker::Callbacks MakeStopCallbacks(const std::string& data_dir, Logger* logger,
                                                        const Node::Callbacks& callbacks) {
  const auto on_wiped = [=](NodeId self) {
    callbacks.fatal("joining the cluster", DataDirWipedError(data_dir, self));
  };
  const auto on_duplicate_cluster = [=](NodeId self, NodeId peer, ClusterUuid existing_uuid) {
    const absl::Status error = DuplicateClusterError(self, peer, existing_uuid);
    const absl::Status marker_status =
        datadir::MarkDuplicateCluster(storage::Env::Posix(), data_dir, error.message());
    if (!marker_status.ok()) {
      logger->Error("cannot write the duplicate-cluster marker")
          .With("error", marker_status.message());
    }
    callbacks.fatal("bootstrapping a cluster", error);
  };
  return {.on_removed = callbacks.on_removed,
          .on_wiped = on_wiped,
          .on_duplicate_cluster = on_duplicate_cluster};
}

sharding::ShardTransport::Options MakeShardTransportOptions(const NodeOptions& options,
                                                            Logger* logger, const Clock* clock,
                                                            const TlsContextObserver& on_loaded) {
  const auto load_tls = [files = options.shard_tls, verifies = options.verify_shards, on_loaded,
                         logger, clock]() -> absl::StatusOr<std::shared_ptr<TlsContext>> {
    ASSIGN_OR_RETURN(auto tls, TlsContext::Load(TlsContext::Side::kClient, files, clock, logger));
    on_loaded(files, tls);
    return verifies ? tls : WithoutServerVerification(tls);
  };
  return {
      .load_tls = load_tls,
      .requires_tls = !options.client_tls.empty() && AllUseTls(options.listen.advertised_client)};
}

}  // namespace

absl::StatusOr<std::unique_ptr<Node>> Node::Start(const NodeOptions& options, Logger* logger,
                                                  const Clock* clock, Callbacks callbacks) {
  ASSIGN_OR_RETURN(const auto client_tls, LoadPeerClientTls(options, logger, clock));
  callbacks.on_tls_loaded(options.peer_client_tls, client_tls);
  RETURN_IF_ERROR(RecoverDataDirIfForced(options, callbacks.stop_requested, logger));
  const AutoBootstrapDeps deps{client_tls, callbacks.stop_requested, logger, clock};
  ASSIGN_OR_RETURN(
      auto identity,
      options.auto_join.enabled
          ? AutoBootstrap(options, deps)
          : Bootstrap(options, NetworkJoinCallbacks(clock, callbacks.stop_requested, client_tls)));
  if (!options.wal_dir.empty()) {
    RETURN_IF_ERROR(datadir::LinkWalDir(options.data_dir, options.wal_dir));
  }
  ASSIGN_OR_RETURN(const auto disk_budget, MakeDiskBudget(options));
  ASSIGN_OR_RETURN(std::unique_ptr<datadir::DataDir> data_dir,
                   datadir::DataDir::Open(
                       MakeDataDirOptions(options, identity, disk_budget, callbacks, logger)));
  for (const std::string& warning : data_dir->warnings()) logger->Warn(warning);
  if (data_dir->state()->View()->applied() < data_dir->log()->State().truncated_through) {
    logger->Warn("the log cannot rebuild the state; it must come from another member")
        .With("advice",
              "if no member is intact, stop all members, save the readable keys with this command, "
              "and restore that backup")
        .With("command", RecoveryCommand(options.data_dir));
  }

  paxos::RecoveredState recovered = data_dir->TakeRecoveredState();
  if (!recovered.configurations.empty()) {
    const paxos::Configuration& latest = *recovered.configurations.latest().configuration;
    RETURN_IF_ERROR(CheckDataDirOwner(options, identity, latest));
  } else if (!identity.running_cluster) {
    ASSIGN_OR_RETURN(identity.running_cluster, FetchMembers(options, deps, identity, data_dir));
  }
  if (const std::optional<RunningCluster>& discovered = identity.running_cluster) {
    RETURN_IF_ERROR(data_dir->RecordClusterUuid(discovered->cluster_uuid));
    for (const auto& [peer, urls] : discovered->peers) recovered.contacts.push_back(peer);
  }

  std::unique_ptr<Node> node(
      new Node(options, identity, std::move(data_dir), disk_budget, logger, clock, callbacks));
  NodeOptions peer_options = options;
  peer_options.initial_cluster_token = ResolveClusterToken(options, identity, *logger);
  const PeerEndpoint::Deps peer_deps{.membership = &node->membership_,
                                     .status_cache = &node->status_cache_,
                                     .elections = node->elections_.get(),
                                     .client_tls = client_tls,
                                     .on_tls_loaded = callbacks.on_tls_loaded,
                                     .logger = logger,
                                     .clock = clock,
                                     .cluster_clock = &node->cluster_clock_};
  ASSIGN_OR_RETURN(node->peer_endpoint_, PeerEndpoint::Listen(peer_options, peer_deps));
  node->StartMember(std::move(recovered), callbacks.fatal);
  node->StartHealthMonitor(callbacks);
  node->StartMaintenance(callbacks.fatal);
  if (options.initial_corrupt_check) {
    RETURN_IF_ERROR(cluster::RunInitialCheck(*node->member_, *node->peer_endpoint_->client(),
                                             *logger, callbacks.stop_requested));
  }
  return node;
}

Node::Node(const NodeOptions& options, const NodeIdentity& identity,
           std::unique_ptr<datadir::DataDir> data_dir, const storage::DiskBudget& disk_budget,
           Logger* logger, const Clock* clock, const Callbacks& callbacks)
    : options_(options),
      disk_budget_(disk_budget),
      logger_(logger),
      clock_(clock),
      data_dir_(std::move(data_dir)),
      load_meter_(CpuCoreCount()),
      status_cache_(MakeInitialStatus(options, identity)),
      membership_(MakeMembershipOptions(identity, *data_dir_),
                  {.status_cache = &status_cache_, .logger = logger, .clock = clock},
                  MakeStopCallbacks(options.data_dir, logger, callbacks)),
      elections_(std::make_shared<ElectionRecorder>(
          identity.self, std::bind_front(&Node::MemberName, this), clock)),
      shard_transport_(MakeShardTransportOptions(options, logger, clock, callbacks.on_tls_loaded),
                       clock) {}

void Node::StartMember(paxos::RecoveredState recovered, group::FatalHandler fatal) {
  const cluster::NodeStatus status = status_cache_.Read(clock_->Monotonic());
  membership_.UpdateLoggedNames(recovered.configurations);
  logger_->Info("recovered")
      .With("member", status.self)
      .With("member_id", HexId(status.self))
      .With("cluster", HexId(status.cluster))
      .With("cluster_uuid", membership_.identity().uuid().ToString())
      .With("cluster_version", data_dir_->state()->View()->cluster_version())
      .With("promised", recovered.promised)
      .With("applied", recovered.applied)
      .With("chosen_unapplied", recovered.chosen.size())
      .With("accepted_unapplied", recovered.accepted.size())
      .With("lost_votes", recovered.lost_votes.size());

  const group::Ticks ticks(options_.heartbeat_interval, options_.election_timeout);
  paxos::ReplicaOptions replica_options;
  replica_options.self = status.self;
  replica_options.seed = RandomNumber();
  replica_options.candidate_uuid = membership_.identity().GenerateCandidateUuid();
  replica_options.observer = elections_;
  replica_options.leader_priority = options_.leader_priority;
  // A write reads its large or historical results from the state after its slot, so no compaction
  // may follow it there.
  replica_options.starts_slot = kv::MayDiscardHistory;
  ticks.ApplyTo(replica_options);

  const cluster::LocalMember::Options options{
      .group = {.self = status.self,
                .driver = {.ticks = ticks,
                           .no_leader_timeout = kNoLeaderTimeoutFactor * options_.election_timeout,
                           .max_log_bytes = disk_budget_.max_log_bytes},
                .applier = {.self = status.self,
                            .window = replica_options.window,
                            .flush_threshold_slots = static_cast<uint64_t>(options_.snapshot_count),
                            .flush_threshold_bytes = disk_budget_.flush_threshold_bytes,
                            .quota_bytes = static_cast<uint64_t>(options_.quota_backend_bytes)},
                .first_sequence = RandomNumber(),
                .completion_worker_count = static_cast<size_t>(std::clamp(CpuCoreCount(), 2, 8))},
      .election_timeout = options_.election_timeout,
      .corruption_check_interval = options_.corrupt_check_time,
      .retention = {options_.retention_period, options_.retention_revisions},
      .scrub_interval = options_.scrub_interval,
      .recent_rebuilds = data_dir_->recent_rebuilds(),
      .startup_repairs = data_dir_->repaired_files(),
      .max_learners = options_.max_learners,
      .strict_reconfig_check = options_.strict_reconfig_check,
      .finalize_delay = options_.auto_finalize_delay > absl::ZeroDuration()
                            ? options_.auto_finalize_delay
                            : absl::InfiniteDuration(),
      .command_limits = options_.command_limits,
      .max_pending_member_changes =
          options_.buffer_memory().Grow(cluster::MemberChanges::Options().max_changes_in_flight)};
  threads_.emplace(peer_endpoint_->loop());
  const cluster::LocalMember::Deps deps{.workers = &*threads_,
                                        .log = data_dir_->log(),
                                        .state = data_dir_->state(),
                                        .state_storage = data_dir_->state_storage(),
                                        .membership = &membership_,
                                        .status_cache = &status_cache_,
                                        .peers = peer_endpoint_->client(),
                                        .metrics = &metrics_.group,
                                        .logger = logger_,
                                        .clock = &cluster_clock_};
  cluster::LocalMember::Callbacks callbacks{
      .fatal = fatal,
      .measure_load = [this] { return MeasureLoad(); },
      .random_member_id = RandomNumber,
      .fetch_value = std::bind_front(&PeerEndpoint::FetchValue, peer_endpoint_.get()),
      .oldest_read = [this] { return storage::ObserveOldestRead(clock_->Monotonic()); },
      .wait =
          [](absl::Duration duration) {
            absl::SleepFor(duration);
            return true;
          },
      .readers = [this] { return metrics_.calls.readers(); },
      .repair_files =
          [this] {
            absl::MutexLock lock(&cluster_files_mutex_);
            return data_dir_->RepairSmallFiles(recorded_peer_urls_);
          },
      .on_configuration_changed = [this] { RecordClusterFiles(); }};
  group::Group::Recovered group_state{.truncated_through = recovered.votes_discarded_through,
                                      .configurations = recovered.configurations};
  member_ = std::make_unique<cluster::LocalMember>(
      options, deps, std::move(callbacks),
      paxos::Replica::New(std::move(replica_options), std::move(recovered)),
      std::move(group_state));

  const auto has_stopped = [confirmed = options_.stopped_root_urls](const std::string& text) {
    const absl::StatusOr<Url> url = ParseUrl(text);
    return !url.ok() || std::ranges::count(confirmed, *url) > 0 ||
           ProbeLiveness(url->address).get() == Liveness::kStopped;
  };
  member_->AttachSharding(std::make_unique<sharding::ShardMember>(
      sharding::ShardOptions{.has_stopped = has_stopped,
                             .member_secret = absl::StrCat(data_dir_->log()->incarnation())},
      status.self,
      sharding::LocalShard::Deps{
          .backend = member_.get(),
          .workers = &*threads_,
          .logger = logger_,
          .clock = clock_,
          .exit = std::bind_front(std::move(fatal), "joining the other shards")},
      &shard_transport_, [this] { status_cache_.NotifyChange(); }));
  RecordClusterFiles();
  // Attach the member to the peer endpoint first. If the member started earlier, the first messages
  // from its peers could be dropped.
  peer_endpoint_->Serve(member_.get());
  member_->Start();
}

void Node::StartHealthMonitor(const Callbacks& callbacks) {
  const bool has_auto_compaction =
      options_.retention_period > absl::ZeroDuration() || options_.retention_revisions > 0;
  shard_monitor_.emplace(member_.get(), &shard_transport_);
  health_.emplace(
      ConditionTracker::Limits{.heartbeat_interval = options_.heartbeat_interval,
                               .reserve_bytes = disk_budget_.reserve_bytes,
                               .quota_bytes = static_cast<uint64_t>(options_.quota_backend_bytes),
                               .max_backup_age = options_.max_backup_age,
                               .has_auto_compaction = has_auto_compaction,
                               .stall_timeout = kStallTimeoutFactor * options_.election_timeout},
      HealthMonitor::Deps{
          .member = member_.get(),
          .transport = peer_endpoint_->transport(),
          .registry = &metrics_.registry,
          .totals = [this] { return ReadActivityTotals(metrics_); },
          .certificates = callbacks.certificates,
          .sharding = [this] { return shard_monitor_->Poll(); },
          .reload_rejection = callbacks.reload_rejection,
          .peer_urls = options_.has_advertised_peer_urls ? LocalPeerUrls(options_)
                                                         : std::vector<std::string>(),
          .logger = logger_,
          .clock = clock_,
          .cluster_clock = &cluster_clock_,
          .publish_diverged_members =
              std::bind_front(&PeerEndpoint::SetDivergedMembers, peer_endpoint_.get())});
  health_worker_ = threads_->New(group::WorkerKind::kHealth);
  health_worker_->Start([this] {
    CopyElectionRecord();
    return health_->Poll();
  });
}

std::vector<cluster::Member> Node::RemovedMembers() const {
  const paxos::ConfigurationHistory history = membership_.members().Get();
  std::map<NodeId, std::string> names = status_cache_.names();
  std::map<NodeId, cluster::Member> removed;
  for (const paxos::ConfigurationHistory::Epoch& epoch : history) {
    for (cluster::Member& member : cluster::MembersOf(*epoch.configuration)) {
      if (history.latest().configuration->Contains(member.id)) continue;
      if (!names[member.id].empty()) member.name = names[member.id];
      removed[member.id] = member;
    }
  }
  return std::ranges::to<std::vector>(std::views::values(removed));
}

void Node::CopyElectionRecord() {
  const std::optional<paxos::Ballot> leader = elections_->BeginFetch();
  if (!leader) return;
  peers::FetchElection({peer_endpoint_->transport(), leader->node},
                       std::bind_front(&ElectionRecorder::EndFetch, elections_, *leader));
}

std::string Node::MemberName(NodeId id) const {
  const cluster::NodeStatus status = status_cache_.Read(clock_->Monotonic());
  if (id == status.self) return status.name;
  const auto member = std::ranges::find(status.members, id, &cluster::Member::id);
  return member == status.members.end() || member->name.empty() ? HexId(id) : member->name;
}

// Without a leader, the other members may have lost their states to the same I/O error.
bool Node::ShouldRetryState() {
  constexpr int kElectionTimeouts = 30;
  if (member_->has_leader() ||
      member_->snapshot_receiver().step() != cluster::SnapshotReceiver::Step::kIdle)
    last_leader_time_ = clock_->Monotonic();
  return clock_->Monotonic() - last_leader_time_ > kElectionTimeouts * options_.election_timeout &&
         data_dir_->MayRegainStateByRestart();
}

bool Node::CanOthersServe() {
  const paxos::ConfigurationHistory history = membership_.members().Get();
  if (history.empty()) return false;
  const paxos::Configuration& configuration = *history.latest().configuration;
  std::vector<NodeId> others = configuration.voters();
  if (std::erase(others, member_->Status().self) == 0) return true;  // No quorum needs a non-voter.

  paxos::Tally serving;
  for (const NodeId voter :
       peers::FindServingMembers(peer_endpoint_->transport(), others, options_.election_timeout))
    serving.Add(voter);
  return serving.IsQuorum(configuration);
}

void Node::StartMaintenance(group::FatalHandler fatal) {
  logger_->Info("disk budget")
      .With("reserve_bytes", disk_budget_.reserve_bytes)
      .With("max_log_bytes", disk_budget_.max_log_bytes)
      .With("segment_bytes", disk_budget_.segment_bytes);
  const auto free_bytes = [this]() -> absl::StatusOr<uint64_t> {
    ASSIGN_OR_RETURN(const auto volume, datadir::MeasureVolumes(options_.data_dir));
    return volume.free_bytes;
  };
  const bool has_peers = member_->Status().members.size() != 1;
  disk_space_monitor_.emplace(
      cluster::DiskSpaceMonitor::Limits{
          .reserve_bytes = disk_budget_.reserve_bytes,
          .quota_bytes = static_cast<uint64_t>(options_.quota_backend_bytes),
          .headroom_bytes = MinVolumeHeadroom(disk_budget_.volume_bytes),
          .settle_time = kSettleTimeFactor * options_.election_timeout,
          .awaits_peers = has_peers},
      cluster::DiskSpaceMonitor::Probes{
          .free_bytes = free_bytes,
          .log_low_on_space = [this] { return data_dir_->log()->low_on_space(); },
          .lacks_descriptors = LacksDescriptors,
          .can_others_serve = [this] { return CanOthersServe(); }},
      cluster::DiskSpaceMonitor::Actions{
          .report_spare_resources =
              std::bind_front(&PeerEndpoint::SetHasSpareResources, peer_endpoint_.get()),
          .drop_out = std::bind_front(&cluster::LocalMember::DropOut, member_.get()),
          .come_back = std::bind_front(&cluster::LocalMember::Return, member_.get())},
      member_.get(), logger_);
  alarm_cleaner_.emplace(member_.get(), logger_);
  maintenance_worker_ = threads_->New(group::WorkerKind::kMaintenance);
  maintenance_worker_->Start([this, fatal = std::move(fatal)] {
    if (ShouldRetryState())
      fatal("rebuilding the state",
            absl::UnavailableError("no leader; restart the node to retry its unreadable state"));
    UpdateLogRetention(*member_, disk_budget_, options_.data_dir);
    // The data of an earlier member must not cause a NOSPACE alarm, which stops all writes.
    datadir::ExpireRemovedData(options_.data_dir,
                               clock_->Wall() - options_.auto_join.removed_data_retention,
                               2 * disk_budget_.reserve_bytes, *logger_);
    disk_space_monitor_->Poll();
    health_->SampleStorage([this] { return datadir::MeasureVolumes(options_.data_dir); });
    alarm_cleaner_->Poll(membership_.members().Get());
    peer_endpoint_->RemoveIdleSnapshots();
    RecordClusterFiles();
    return disk_budget_.check_interval;
  });
}

Node::~Node() {
  if (member_ != nullptr) {
    peer_endpoint_->StopServing();
    RejectClients();
    maintenance_worker_->Stop();
    disk_space_monitor_.reset();
    health_worker_->Stop();
    member_->Stop();
  }
  peer_endpoint_.reset();  // Destroy it now, because its threads may still be using `member_`.
  RecordClusterFiles();
  if (auto status = data_dir_->state()->Get()->engine->Flush(); !status.ok()) {
    logger_->Error("cannot flush the database").With("error", status.message());
  }
}

void Node::WaitUntilDispensable() {
  if (options_.quorum_stop_timeout == absl::ZeroDuration()) return;
  membership_.StopDiscovery();
  const auto tls = LoadPeerClientTls(options_, logger_, clock_).value_or(nullptr);
  const MonotonicTime start = clock_->Monotonic();
  MonotonicTime last_leader_time = start;
  for (MonotonicTime now = start; now < start + options_.quorum_stop_timeout;
       now = clock_->Monotonic()) {
    const cluster::NodeStatus status = member_->Status();
    if (status.leader) last_leader_time = now;
    const bool is_quorum_lost = now - last_leader_time > 5 * options_.election_timeout;
    if (is_quorum_lost || membership_.removed()) return;
    // Until a change is sealed, the quorum of the previous members may need this one.
    if (status_cache_.IsSealed(status.configuration_version) &&
        !IsNeededForQuorum(options_, tls.get(), status.self, status.members))
      return;
    if (now == start) logger_->Warn("delaying the shutdown, because the quorum needs this member");
    absl::SleepFor(options_.heartbeat_interval);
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
  shard_transport_.Stop();
}

std::vector<prometheus::MetricFamily> Node::metrics() {
  group::Group& replica_group = member_->group();
  replica_group.UpdateMetrics();
  metrics_.log_bytes.Set(static_cast<double>(replica_group.log_writer().size_bytes()));
  metrics_.log_backlog_bytes.Set(static_cast<double>(replica_group.log_writer().backlog_bytes()));
  metrics_.log_lines_dropped.Set(static_cast<double>(logger_->dropped_total()));
  // A scrape must not block on a hung disk, because the metrics report that condition.
  const bool may_read_store = !health_->IsStalled();
  if (may_read_store) metrics_.Update(*member_->View());
  std::vector<prometheus::MetricFamily> families = metrics_.registry.Collect();
  AppendMemberMetrics(member_->Status(), member_->Size(), families);
  AppendPeerMetrics(peer_endpoint_->transport()->Traffic(), families);
  families.push_back(
      LimitMetric("synod_limit_hits_total",
                  {logger_->limit_counts().data(), static_cast<size_t>(kFirstBalancerLimit)}));
  if (may_read_store) metrics_.store.Append(*member_->View(), *clock_, families);
  shard_monitor_->AppendMetrics(families);
  metrics_.calls.AppendStoreUsage(families);
  metrics_.calls.AppendCounters(families);
  if (options_.extensive_metrics) metrics_.calls.AppendLatencies(families);
  return families;
}

cluster::LoadReport Node::MeasureLoad() {
  cluster::LoadReport load = load_meter_.Report(
      clock_->Monotonic(), {ProcessCpuTime(), static_cast<double>(metrics_.calls.finished_total()),
                            static_cast<double>(metrics_.calls.errors_total())});
  load.requests_in_flight = metrics_.calls.in_flight();
  return load;
}

// A failure is not fatal, because the replicated state has the same information and the maintenance
// worker retries the write.
void Node::RecordClusterFiles() {
  absl::MutexLock lock(&cluster_files_mutex_);
  if (auto status = data_dir_->RecordClusterUuid(membership_.identity().uuid()); !status.ok()) {
    logger_->Warn("cannot record the cluster UUID").With("error", status.message());
  }
  const cluster::NodeStatus status = status_cache_.Read(clock_->Monotonic());
  std::vector<std::string> urls;
  for (const cluster::Member& member : status.members) {
    if (member.id != status.self)
      urls.insert(urls.end(), member.peer_urls.begin(), member.peer_urls.end());
  }
  // The list is also empty while the member waits for a new state.
  if (urls.empty() || urls == recorded_peer_urls_) return;
  const absl::Status written =
      datadir::RecordPeerUrls(storage::Env::Posix(), options_.data_dir, urls);
  if (written.ok()) {
    recorded_peer_urls_ = std::move(urls);
  } else {
    logger_->Warn("cannot record the peer URLs").With("error", written.message());
  }
}

}  // namespace synod::node
