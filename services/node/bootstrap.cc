#include "services/node/bootstrap.h"

#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <future>
#include <set>
#include <utility>
#include <variant>

#include "absl/base/thread_annotations.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/clock.h"
#include "common/base/backoff.h"
#include "common/base/escaping.h"
#include "common/base/io_error.h"
#include "common/base/random.h"
#include "common/base/status_macros.h"
#include "common/process/service_manager.h"
#include "services/node/datadir/cluster_files.h"
#include "services/node/datadir/data_dir.h"
#include "services/node/datadir/file_names.h"
#include "services/node/datadir/wal_dir.h"
#include "services/node/peer_endpoint.h"
#include "services/replication/cluster/membership/identity.h"
#include "services/replication/cluster/membership/member_attributes.h"
#include "services/replication/peers/join_call.h"
#include "services/storage/env.h"

namespace synod::node {
namespace {

using cluster::JoinDecision;

static_assert(kMaxInitialMembers == paxos::Configuration::kMaxVoters);

// Timeout of a single join request.
constexpr absl::Duration kJoinCallTimeout = absl::Seconds(3);

constexpr absl::Duration kJoinRetryDelay = absl::Milliseconds(200);
constexpr absl::Duration kJoinTimeout = absl::Seconds(20);

RunningCluster ToRunningCluster(const cluster::JoinResult& result) {
  RunningCluster running_cluster{result.cluster, result.member, result.configuration_version, {}};
  for (const cluster::Member& member : result.members) {
    std::vector<Url> urls = cluster::ParsePeerUrls(member.peer_urls);
    if (member.id != result.member && !urls.empty())
      running_cluster.peers[member.id] = std::move(urls);
  }
  running_cluster.cluster_uuid = result.cluster_uuid;
  running_cluster.cluster_token = result.cluster_token;
  return running_cluster;
}

// Result of querying every member once.
struct DiscoveryRound {
  std::optional<cluster::JoinResult> newest_result;
  std::set<std::string> cluster_uuids;  // Clusters that have this node as a member.
  bool member_not_found = false;        // At least one member returned NotFound.
  bool has_failed_call = false;
  absl::Status last_error = absl::UnavailableError("--initial-cluster lists no other member");
};

DiscoveryRound QueryAllMembers(const NodeOptions& options, const JoinCallbacks& callbacks,
                               const std::vector<std::string>& local_urls,
                               ClusterUuid expected_uuid) {
  // Query in parallel so that a slow DNS lookup does not delay the other requests.
  std::vector<std::pair<const ClusterMember*, std::future<absl::StatusOr<cluster::JoinResult>>>>
      calls;
  for (const ClusterMember& member : options.initial_cluster) {
    if (member.name == options.name || callbacks.stop_requested()) continue;
    calls.emplace_back(&member, std::async(std::launch::async, callbacks.request_join,
                                           member.peer_urls.front(), local_urls));
  }
  DiscoveryRound round;
  for (auto& [member, call] : calls) {
    auto result = call.get();
    const ClusterUuid uuid = result.ok() ? result->cluster_uuid : ClusterUuid();
    if (uuid && expected_uuid && uuid != expected_uuid) {
      result =
          absl::UnavailableError(absl::StrCat("the member belongs to cluster ", uuid.ToString(),
                                              ", not to ", expected_uuid.ToString()));
    }
    if (result.ok()) {
      if (uuid) round.cluster_uuids.insert(uuid.ToString());
      if (!round.newest_result ||
          result->configuration_version > round.newest_result->configuration_version) {
        round.newest_result = *std::move(result);
      }
    } else if (absl::IsNotFound(result.status())) {
      round.member_not_found = true;
    } else {
      round.has_failed_call = true;
      round.last_error =
          absl::Status(result.status().code(),
                       absl::StrCat(member->name, " at ", member->peer_urls.front().ToString(),
                                    ": ", result.status().message()));
    }
  }
  return round;
}

// Returns the new cluster that the flags describe, or nullopt if this node is not one of its
// members.
std::optional<cluster::Identity> InitialIdentity(const NodeOptions& options) {
  if (std::ranges::count(options.initial_cluster, options.name, &ClusterMember::name) == 0) {
    return std::nullopt;
  }
  return cluster::DeriveIdentity(options.name, options.initial_cluster,
                                 options.initial_cluster_token);
}

// The cluster ID lacks the part that depends on the restored data.
cluster::Identity RestoredIdentity(const NodeOptions& options) {
  return cluster::DeriveIdentity(options.name, options.initial_cluster,
                                 cluster::RestoredClusterToken(options.initial_cluster_token));
}

NodeIdentity InitialMemberIdentity(const cluster::Identity& identity) {
  return {identity.cluster, identity.self, cluster::InitialConfiguration(identity), {}};
}

NodeIdentity JoinedIdentity(const cluster::JoinResult& result) {
  return {result.cluster, result.member, {}, ToRunningCluster(result)};
}

// Returns the identity of a node that has data. The flags supply the cluster's first configuration
// if they are the flags that the cluster was bootstrapped or restored with.
NodeIdentity StoredIdentity(const NodeOptions& options, const storage::LogIdentity& stored) {
  NodeIdentity identity{stored.cluster, stored.node, {}, {}};
  const std::optional<cluster::Identity> initial = InitialIdentity(options);
  if (!initial) return identity;
  if (stored.node == initial->self && stored.cluster == initial->cluster) {
    return InitialMemberIdentity(*initial);
  }
  const cluster::Identity restored = RestoredIdentity(options);
  if (stored.node == restored.self &&
      cluster::IsRestoredClusterId(stored.cluster, restored.cluster)) {
    identity.initial_configuration = cluster::InitialConfiguration(restored);
    identity.restored = true;
  }
  return identity;
}

// Returns an error if a failed call has left it unknown whether the directory has an identity.
absl::Status CheckIdentityKnown(const absl::Status& read_status, const std::string& data_dir) {
  if (absl::IsNotFound(read_status) || IoErrorClassOf(read_status) == IoErrorClass::kNone)
    return absl::OkStatus();
  return WithMessage(read_status,
                     absl::StrCat("--data-dir ", data_dir, ": ", read_status.message()));
}

constexpr absl::Duration kDiscoveryTimeout = absl::Seconds(2);
constexpr absl::Duration kMinWaitDelay = absl::Milliseconds(50);
constexpr absl::Duration kMaxWaitDelay = absl::Milliseconds(500);
constexpr absl::Duration kWaitReminderInterval = absl::Seconds(30);
// The other voters may apply a removal slightly later than the removed member.
constexpr absl::Duration kRemovalConfirmationTimeout = absl::Seconds(2);

// A member redials a disconnected peer about three times per second. A node listens for this long
// before it bootstraps a cluster, so that it notices an existing cluster that still lists it.
constexpr absl::Duration kMinListenTime = absl::Seconds(1);
// How long one such dial keeps the node from bootstrapping a cluster.
constexpr absl::Duration kDialMemory = absl::Seconds(10);

// The peer port of a node that has no data. It reports that the node is empty, and it records
// whether a member of an existing cluster dials the node. Thread-safe.
class EmptyPeerPort {
 public:
  explicit EmptyPeerPort(const AutoBootstrapDeps& deps) : deps_(deps) {}

  absl::Status Listen(const NodeOptions& options,
                      const std::optional<cluster::Identity>& initial_identity) {
    ASSIGN_OR_RETURN(auto transport_options,
                     PeerListenerOptions(options, deps_.logger, deps_.clock));
    cluster::DiscoveryResult self;
    if (initial_identity) self = {initial_identity->cluster, initial_identity->self};
    transport_options.discover = [self](const auto&) { return self; };
    transport_options.join = [](const auto&) { return NoDataError(); };
    transport_options.screen_hello = [this](const std::string& name, ClusterUuid uuid) {
      absl::MutexLock lock(&mutex_);
      if (uuid) last_dial_ = {name, deps_.clock->Monotonic()};
      return NoDataError();
    };
    ASSIGN_OR_RETURN(transport_,
                     peers::PeerTransport::Start(std::move(transport_options), nullptr));
    return absl::OkStatus();
  }

  // See cluster::JoinInputs::dialed_by.
  std::optional<std::string> dialed_by() const {
    absl::MutexLock lock(&mutex_);
    if (deps_.clock->Monotonic() - last_dial_.time > kDialMemory) return std::nullopt;
    return last_dial_.name;
  }

 private:
  struct Dial {
    std::string name;
    MonotonicTime time = MonotonicTime::InfinitePast();
  };

  static absl::Status NoDataError() {
    return absl::UnavailableError(
        "the node has no data and is waiting to bootstrap or join a cluster");
  }

  const AutoBootstrapDeps& deps_;
  mutable absl::Mutex mutex_;
  Dial last_dial_ ABSL_GUARDED_BY(mutex_);
  std::unique_ptr<peers::PeerTransport> transport_;  // Last, because its callbacks use the above.
};

// Dials all URLs in parallel. Returns one report for each of `seeds` other than this node, with the
// response from the first URL that works.
std::vector<cluster::SeedReport> QuerySeeds(const NodeOptions& options,
                                            const std::vector<ClusterMember>& seeds,
                                            TlsContext* tls) {
  struct Call {
    const ClusterMember* seed;
    Url url;
    std::future<absl::StatusOr<cluster::DiscoveryResult>> result;
  };
  std::vector<Call> calls;
  for (const ClusterMember& seed : seeds) {
    if (seed.name == options.name) continue;
    for (const Url& url : seed.peer_urls) {
      calls.push_back({&seed, url,
                       std::async(std::launch::async, peers::RequestDiscovery, url, tls,
                                  LocalPeerUrls(options), kDiscoveryTimeout)});
    }
  }
  std::vector<cluster::SeedReport> reports;
  const ClusterMember* previous_seed = nullptr;
  for (Call& call : calls) {
    cluster::SeedReport report{call.seed->name, call.url, call.result.get()};
    if (call.seed != previous_seed) {
      previous_seed = call.seed;
      reports.push_back(std::move(report));
    } else if (report.result.ok() && !reports.back().result.ok()) {
      reports.back() = std::move(report);
    }
  }
  return reports;
}

// Returns the reason to keep waiting. Even an accepted request leaves the node waiting, until a
// seed reports a configuration that includes the node. Returns InvalidArgument if the request can
// never succeed.
absl::Status SendJoinRequest(const JoinDecision::Request& request, const std::string& cluster_token,
                             const AutoBootstrapDeps& deps) {
  std::string errors;
  for (const Url& seed : request.seeds) {
    if (deps.stop_requested()) break;
    const absl::Status status = peers::RequestAutoJoin(seed, deps.client_tls.get(), request.member,
                                                       request.cluster_uuid, cluster_token);
    if (status.ok()) return absl::UnavailableError("the cluster has accepted this node");
    if (absl::IsInvalidArgument(status)) {
      return absl::InvalidArgumentError(
          absl::StrCat("cannot join the cluster: ", status.message(),
                       "; correct --name or --initial-advertise-peer-urls"));
    }
    absl::StrAppend(&errors, errors.empty() ? "" : "; ", seed.ToString(), ": ", status.message());
  }
  return absl::UnavailableError(errors);
}

// `initial_identity` is the cluster that the node may bootstrap.
absl::StatusOr<NodeIdentity> BootstrapOrJoin(const NodeOptions& options,
                                             std::optional<cluster::Identity> initial_identity,
                                             bool allow_bootstrap, const AutoBootstrapDeps& deps) {
  // Each process picks a new ID and creates at most one log under it.
  cluster::JoinInputs inputs{.self = {NodeId(std::max<uint64_t>(1, RandomNumber())), options.name,
                                      LocalPeerUrls(options), options.auto_join.read_replica},
                             .initial_identity = std::move(initial_identity)};
  EmptyPeerPort peer_port(deps);
  RETURN_IF_ERROR(peer_port.Listen(options, inputs.initial_identity));
  const MonotonicTime may_bootstrap_at = deps.clock->Monotonic() + kMinListenTime;
  NodeIdentity identity;
  RETURN_IF_ERROR(WaitForCluster(deps, [&] {
    const bool may_bootstrap = deps.clock->Monotonic() >= may_bootstrap_at;
    inputs.seeds = QuerySeeds(options, options.initial_cluster, deps.client_tls.get());
    inputs.dialed_by = peer_port.dialed_by();
    const auto step = cluster::DecideJoin(inputs).step;
    if (const auto* wait = std::get_if<JoinDecision::Wait>(&step)) {
      return absl::UnavailableError(wait->reason);
    }
    if (const auto* request = std::get_if<JoinDecision::Request>(&step)) {
      return SendJoinRequest(*request, options.initial_cluster_token, deps);
    }
    if (const auto* joined = std::get_if<cluster::JoinResult>(&step)) {
      deps.logger->Info("joined the cluster")
          .With("member", options.name)
          .With("member_id", HexId(joined->member));
      identity = JoinedIdentity(*joined);
      return absl::OkStatus();
    }
    if (!allow_bootstrap) {
      return absl::UnavailableError(
          "no member has data, and --allow-bootstrap is false; bring back the volumes, restore a "
          "backup, or allow an empty cluster (on Kubernetes, see \"Recover from the loss of all "
          "volumes\" in docs/operating/kubernetes.md)");
    }
    if (!may_bootstrap)
      return absl::UnavailableError("listening for members of an existing cluster");
    deps.logger->Info("bootstrapping a cluster").With("voters", options.initial_cluster.size());
    identity = InitialMemberIdentity(*inputs.initial_identity);
    return absl::OkStatus();
  }));
  return identity;
}

// Creates the directory early, so that a local problem stops the node before it changes the
// cluster's membership.
absl::Status PrepareEmptyDataDir(storage::Env* env, const NodeOptions& options) {
  const std::string& path = options.data_dir;
  const absl::Status log_status = datadir::CheckLogNotLost(env, path);
  if (IoErrorClassOf(log_status) != IoErrorClass::kNone) return log_status;
  if (!log_status.ok()) {
    return absl::DataLossError(absl::StrCat(
        "--data-dir ", path,
        " has a state but no log. If the log was moved, move it back; never restore it from a "
        "backup. Otherwise empty the data directory to join as a new member"));
  }
  if (!options.wal_dir.empty()) RETURN_IF_ERROR(datadir::LinkWalDir(path, options.wal_dir));
  absl::Status status = env->CreateDirs(path);
  if (status.ok() && access(path.c_str(), R_OK | W_OK | X_OK) != 0) {
    status = IoError(errno, "cannot use the directory");
  }
  if (status.ok() && !options.auto_join.instance_id.empty()) {
    status = datadir::WriteInstanceId(env, path, options.auto_join.instance_id);
  }
  if (status.ok()) return status;
  return WithMessage(status, absl::StrCat("--data-dir ", path, ": ", status.message()));
}

// The restore may have run only because the live cluster was unreachable. In that case, the node
// joins that cluster and moves the restored data aside.
absl::StatusOr<NodeIdentity> UseRestoreOrJoin(storage::Env* env, const NodeOptions& options,
                                              const NodeIdentity& restored,
                                              const AutoBootstrapDeps& deps) {
  const std::string& path = options.data_dir;
  const std::string marker = absl::StrCat(path, "/", datadir::kUnusedRestoreFile);
  if (!restored.restored) return restored;
  ASSIGN_OR_RETURN(const bool has_marker, PathExists(marker));
  if (!has_marker) return restored;
  // Even a corrupt UUID shows that the restored cluster has had a leader.
  const absl::StatusOr<ClusterUuid> uuid = datadir::ReadClusterUuid(env, path);
  if (IoErrorClassOf(uuid.status()) != IoErrorClass::kNone) return uuid.status();
  if (!uuid.ok() || *uuid) return restored;
  cluster::Identity founder = RestoredIdentity(options);
  founder.cluster = restored.cluster;
  ASSIGN_OR_RETURN(const NodeIdentity identity,
                   BootstrapOrJoin(options, founder, /*allow_bootstrap=*/true, deps));
  if (identity.running_cluster) {
    deps.logger->Warn("ignoring the restored data, because the cluster is running");
    RETURN_IF_ERROR(datadir::RetireMember(env, path));
    RETURN_IF_ERROR(datadir::ClearRemoved(env, path));
    RETURN_IF_ERROR(PrepareEmptyDataDir(env, options));
  }
  RETURN_IF_ERROR(env->Remove(marker));
  RETURN_IF_ERROR(env->SyncDir(path));
  return identity.running_cluster ? identity : restored;
}

// Returns OK if the member was not removed or may join again. Otherwise blocks until shutdown.
absl::Status IdleIfRemoved(storage::Env* env, const NodeOptions& options,
                           const AutoBootstrapDeps& deps) {
  const std::string& path = options.data_dir;
  const absl::Status removal = datadir::CheckNotRemoved(env, path);
  if (removal.ok() || IoErrorClassOf(removal) != IoErrorClass::kNone) return removal;
  // The previous process may have been stopped before it had moved everything.
  RETURN_IF_ERROR(datadir::RetireMember(env, path));
  std::string reason(removal.message());
  if (const std::string& instance_id = options.auto_join.instance_id; !instance_id.empty()) {
    ASSIGN_OR_RETURN(const std::string removed_instance_id, datadir::ReadInstanceId(env, path));
    if (removed_instance_id != instance_id) {
      deps.logger->Info("joining again after a removal").With("instance_id", instance_id);
      return datadir::ClearRemoved(env, path);
    }
    reason += ", or change --instance-id (on Kubernetes, delete the pod)";
  }
  deps.logger->Warn("idle until stopped").With("reason", reason);
  NotifyServiceManager(ServiceState::kReady, "removed from the cluster", *deps.logger);
  for (; !deps.stop_requested(); absl::SleepFor(kMaxWaitDelay)) {
    datadir::ExpireRemovedData(path, deps.clock->Wall() - options.auto_join.removed_data_retention,
                               std::nullopt, *deps.logger);
  }
  return absl::CancelledError("stop requested");
}

}  // namespace

std::vector<std::string> LocalPeerUrls(const NodeOptions& options) {
  const auto self = std::ranges::find(options.initial_cluster, options.name, &ClusterMember::name);
  const bool is_listed =
      options.unlisted_peer_urls.empty() && self != options.initial_cluster.end();
  return cluster::SortedUrlStrings(is_listed ? self->peer_urls : options.unlisted_peer_urls);
}

JoinCallbacks NetworkJoinCallbacks(const Clock* clock, std::function<bool()> stop_requested,
                                   std::shared_ptr<TlsContext> tls) {
  return {[tls](const Url& url, const std::vector<std::string>& peer_urls) {
            return peers::RequestJoin(url, tls.get(), peer_urls, kJoinCallTimeout);
          },
          [clock, deadline = clock->Monotonic() + kJoinTimeout] {
            if (clock->Monotonic() >= deadline) return false;
            absl::SleepFor(kJoinRetryDelay);
            return true;
          },
          std::move(stop_requested)};
}

absl::StatusOr<RunningCluster> DiscoverCluster(const NodeOptions& options,
                                               const JoinCallbacks& callbacks,
                                               ClusterUuid expected_uuid) {
  const std::vector<std::string> local_urls = LocalPeerUrls(options);
  if (std::ranges::all_of(options.initial_cluster, [&](const ClusterMember& member) {
        return member.name == options.name;
      })) {
    return absl::FailedPreconditionError(
        "--initial-cluster lists no other member; add the members of the running cluster, or start "
        "a new cluster with --initial-cluster-state=new");
  }
  while (true) {
    DiscoveryRound round = QueryAllMembers(options, callbacks, local_urls, expected_uuid);
    if (round.cluster_uuids.size() > 1) {
      return absl::FailedPreconditionError(absl::StrCat(
          "the members in --initial-cluster belong to different clusters (",
          absl::StrJoin(round.cluster_uuids, ", "), "); list the members of only one cluster"));
    }
    if (round.newest_result) return ToRunningCluster(*round.newest_result);
    if (round.member_not_found) {
      return absl::FailedPreconditionError(absl::StrCat(
          "the cluster has no member with the peer URLs ", absl::StrJoin(local_urls, ","),
          ": run `etcdctl member add ", QuoteForShell(options.name), " --peer-urls=",
          QuoteForShell(absl::StrJoin(local_urls, ",")), "` first, or correct --initial-cluster",
          round.has_failed_call ? absl::StrCat("; the members that responded may be outdated, and ",
                                               round.last_error.message())
                                : ""));
    }
    if (absl::IsFailedPrecondition(round.last_error)) return round.last_error;
    if (callbacks.stop_requested())
      return absl::CancelledError("stop requested before any member responded");
    if (!callbacks.wait_for_retry()) {
      return absl::UnavailableError(absl::StrCat(
          "no member in --initial-cluster responded; last error: ", round.last_error.message(),
          "; check the addresses and the network"));
    }
  }
}

absl::StatusOr<NodeIdentity> Bootstrap(const NodeOptions& options, const JoinCallbacks& callbacks) {
  storage::Env* const env = storage::Env::Posix();
  RETURN_IF_ERROR(datadir::CheckNotRemoved(env, options.data_dir));
  const std::optional<cluster::Identity> initial_identity = InitialIdentity(options);
  const bool may_bootstrap =
      initial_identity && !options.join_existing && !options.auto_join.enabled;
  const auto stored = storage::ReadIdentity(env, datadir::LogDirOf(options.data_dir));
  RETURN_IF_ERROR(CheckIdentityKnown(stored.status(), options.data_dir));
  if (stored.ok()) {
    NodeIdentity identity = StoredIdentity(options, *stored);
    const absl::StatusOr<ClusterUuid> uuid = datadir::ReadClusterUuid(env, options.data_dir);
    // A cluster without a UUID has never had a leader, so only the flags define its members.
    const bool needs_flags = may_bootstrap && uuid.ok() && !*uuid;
    if (identity.initial_configuration || !needs_flags) return identity;
  } else if (absl::IsNotFound(stored.status()) && options.join_existing) {
    // Check for a lost log before contacting the cluster.
    RETURN_IF_ERROR(datadir::CheckLogNotLost(env, options.data_dir));
    ASSIGN_OR_RETURN(auto running_cluster, DiscoverCluster(options, callbacks));
    return NodeIdentity{
        running_cluster.cluster, running_cluster.self, {}, std::move(running_cluster)};
  } else if (absl::IsNotFound(stored.status()) && !options.auto_join.allow_bootstrap) {
    return absl::FailedPreconditionError(
        absl::StrCat("--data-dir ", options.data_dir,
                     " holds no log, and --allow-bootstrap is false; bring back the volume, "
                     "restore a backup, or join with --initial-cluster-state=existing"));
  }
  // If the directory is corrupt or belongs to another member, DataDir::Open() reports the error.
  // After any other error, it might find the directory empty and found a cluster.
  if (initial_identity && (may_bootstrap || absl::IsDataLoss(stored.status())))
    return InitialMemberIdentity(*initial_identity);
  return absl::Status(stored.status().code(), absl::StrCat("--data-dir ", options.data_dir, ": ",
                                                           stored.status().message()));
}

absl::Status CheckDataDirOwner(const NodeOptions& options, const NodeIdentity& identity,
                               const paxos::Configuration& configuration) {
  if (identity.initial_configuration) return absl::OkStatus();  // The flags match exactly.
  const std::vector<cluster::Member> members = cluster::MembersOf(configuration);
  const auto self = std::ranges::find(members, identity.self, &cluster::Member::id);
  if (self == members.end()) return absl::OkStatus();  // The node will learn of its removal.
  if (!self->name.empty() &&
      cluster::FindByNameOrPeerUrl({*self}, options.name, LocalPeerUrls(options)).empty()) {
    return absl::FailedPreconditionError(
        absl::StrCat("--data-dir ", options.data_dir, " belongs to member ", self->name,
                     ", not to ", options.name, "; correct --name or --data-dir"));
  }
  const auto is_member = [&](const ClusterMember& listed) {
    return static_cast<bool>(
        cluster::FindByPeerUrls(configuration, cluster::SortedUrlStrings(listed.peer_urls)));
  };
  if (options.initial_cluster.size() > 1 && !options.join_existing && !options.auto_join.enabled &&
      std::ranges::none_of(options.initial_cluster, is_member)) {
    return absl::FailedPreconditionError(absl::StrCat(
        "--data-dir ", options.data_dir, " belongs to cluster ", HexId(identity.cluster),
        ", which has none of the peer URLs in --initial-cluster; correct --data-dir, or set "
        "--initial-cluster-state=existing to run the stored member"));
  }
  return absl::OkStatus();
}

absl::StatusOr<std::string> FindRunningMember(const NodeOptions& options) {
  const SystemClock clock;
  Logger logger({.level = LogLevel::kError}, &clock);
  NodeOptions client = options;
  client.peer_client_tls = SuppliedTlsFiles(options.peer_client_tls, options);
  ASSIGN_OR_RETURN(const auto tls, LoadPeerClientTls(client, &logger, &clock));
  for (const cluster::SeedReport& seed : QuerySeeds(options, options.initial_cluster, tls.get())) {
    if (seed.result.ok() && seed.result->cluster_uuid) return seed.name;
  }
  return "";
}

bool IsNeededForQuorum(const NodeOptions& options, TlsContext* tls, NodeId self,
                       const std::vector<cluster::Member>& members) {
  std::vector<ClusterMember> others;
  bool is_voter = false;
  for (const cluster::Member& member : members) {
    if (member.non_voting) continue;
    is_voter |= member.id == self;
    if (member.id != self)
      others.push_back({member.name, cluster::ParsePeerUrls(member.peer_urls)});
  }
  if (!is_voter) return false;
  const auto staying =
      std::ranges::count_if(QuerySeeds(options, others, tls), [](const cluster::SeedReport& seed) {
        return seed.result.ok() && seed.result->cluster_uuid;
      });
  return staying > 0 && 2 * staying <= std::ssize(others) + 1;
}

absl::Status WaitForCluster(const AutoBootstrapDeps& deps,
                            absl::FunctionRef<absl::Status()> attempt) {
  absl::Status logged_reason;
  MonotonicTime logged_at;
  Backoff backoff(kMinWaitDelay, kMaxWaitDelay);
  while (true) {
    const absl::Status reason = attempt();
    if (!absl::IsUnavailable(reason)) return reason;
    if (deps.stop_requested()) {
      return absl::CancelledError("stop requested while waiting for the cluster");
    }
    const MonotonicTime now = deps.clock->Monotonic();
    if (reason != logged_reason || now - logged_at >= kWaitReminderInterval) {
      deps.logger->Info("waiting for the cluster").With("reason", reason.message());
      // The wait depends on other machines, so it must not block `systemctl start`.
      NotifyServiceManager(ServiceState::kReady, "waiting for the cluster; see the log",
                           *deps.logger);
      logged_reason = reason;
      logged_at = now;
    }
    absl::SleepFor(backoff.Next());
  }
}

absl::StatusOr<NodeIdentity> AutoBootstrap(const NodeOptions& options,
                                           const AutoBootstrapDeps& deps) {
  storage::Env* const env = storage::Env::Posix();
  const std::string& path = options.data_dir;
  RETURN_IF_ERROR(IdleIfRemoved(env, options, deps));
  const absl::Status read_status = storage::ReadIdentity(env, datadir::LogDirOf(path)).status();
  RETURN_IF_ERROR(CheckIdentityKnown(read_status, path));
  if (!absl::IsNotFound(read_status)) {
    ASSIGN_OR_RETURN(
        const NodeIdentity stored,
        Bootstrap(options, NetworkJoinCallbacks(deps.clock, deps.stop_requested, deps.client_tls)));
    return UseRestoreOrJoin(env, options, stored, deps);
  }
  RETURN_IF_ERROR(PrepareEmptyDataDir(env, options));
  return BootstrapOrJoin(options, InitialIdentity(options), options.auto_join.allow_bootstrap,
                         deps);
}

absl::StatusOr<bool> RetireIfRemoved(const NodeOptions& options, const AutoBootstrapDeps& deps,
                                     const cluster::FormerMember& member,
                                     const std::vector<cluster::Member>& known_members) {
  std::vector<ClusterMember> seeds = options.initial_cluster;
  for (const cluster::Member& known : known_members) {
    seeds.push_back({known.name, cluster::ParsePeerUrls(known.peer_urls)});
  }
  const MonotonicTime deadline = deps.clock->Monotonic() + kRemovalConfirmationTimeout;
  while (!cluster::IsRemovalConfirmed(member, QuerySeeds(options, seeds, deps.client_tls.get()))) {
    if (deps.clock->Monotonic() >= deadline) {
      deps.logger->Warn("keeping the data, because too few voters have confirmed a removal");
      return false;
    }
    absl::SleepFor(kMinWaitDelay);
  }
  RETURN_IF_ERROR(datadir::RetireMember(storage::Env::Posix(), options.data_dir));
  deps.logger->Info("moved the data of the removed member aside")
      .With("data_dir", options.data_dir);
  return true;
}

}  // namespace synod::node
