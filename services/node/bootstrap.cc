#include "services/node/bootstrap.h"

#include <algorithm>
#include <future>
#include <set>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/time/clock.h"
#include "common/base/status_macros.h"
#include "services/cluster/membership/identity.h"
#include "services/cluster/membership/member_attributes.h"
#include "services/datadir/cluster_files.h"
#include "services/datadir/data_dir.h"
#include "services/peers/join_call.h"
#include "services/storage/env.h"
#include "services/storage/log/identity.h"

namespace synod::node {
namespace {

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
  return running_cluster;
}

// Result of querying every member once.
struct DiscoveryRound {
  std::optional<cluster::JoinResult> newest_result;
  std::set<std::string> cluster_uuids;  // Clusters that have this node as a member.
  bool member_not_found = false;        // At least one member returned NotFound.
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
      round.last_error =
          absl::Status(result.status().code(),
                       absl::StrCat(member->name, " at ", member->peer_urls.front().ToString(),
                                    ": ", result.status().message()));
    }
  }
  return round;
}

}  // namespace

std::vector<std::string> LocalPeerUrls(const NodeOptions& options) {
  const auto self = std::ranges::find(options.initial_cluster, options.name, &ClusterMember::name);
  const bool is_listed =
      options.unlisted_peer_urls.empty() && self != options.initial_cluster.end();
  return cluster::SortedUrlStrings(is_listed ? self->peer_urls : options.unlisted_peer_urls);
}

std::optional<cluster::Identity> InitialIdentity(const NodeOptions& options) {
  if (std::ranges::count(options.initial_cluster, options.name, &ClusterMember::name) == 0) {
    return std::nullopt;
  }
  return cluster::DeriveIdentity(options.name, options.initial_cluster,
                                 options.initial_cluster_token);
}

NodeIdentity InitialMemberIdentity(const cluster::Identity& identity) {
  return {identity.cluster, identity.self, cluster::InitialConfiguration(identity), {}};
}

NodeIdentity JoinedIdentity(const cluster::JoinResult& result) {
  return {result.cluster, result.member, {}, ToRunningCluster(result)};
}

NodeIdentity StoredIdentity(const NodeOptions& options, const storage::LogIdentity& stored) {
  NodeIdentity identity{stored.cluster, stored.node, {}, {}};
  const std::optional<cluster::Identity> initial = InitialIdentity(options);
  if (!initial) return identity;
  if (stored.node == initial->self && stored.cluster == initial->cluster) {
    return InitialMemberIdentity(*initial);
  }
  const cluster::Identity restored =
      cluster::DeriveIdentity(options.name, options.initial_cluster,
                              cluster::RestoredClusterToken(options.initial_cluster_token));
  if (stored.node == restored.self &&
      cluster::IsRestoredClusterId(stored.cluster, restored.cluster)) {
    identity.initial_configuration = cluster::InitialConfiguration(restored);
    identity.restored = true;
  }
  return identity;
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
          ": run `etcdctl member add ", options.name, " --peer-urls=",
          absl::StrJoin(local_urls, ","), "` first, or correct --initial-cluster"));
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
  const auto stored = storage::ReadIdentity(env, absl::StrCat(options.data_dir, "/log"));
  if (stored.ok()) {
    NodeIdentity identity = StoredIdentity(options, *stored);
    const absl::StatusOr<ClusterUuid> uuid = datadir::ReadClusterUuid(env, options.data_dir);
    const bool needs_flags = may_bootstrap && uuid.ok() && !*uuid;
    if (identity.initial_configuration || !needs_flags) return identity;
  } else if (absl::IsNotFound(stored.status()) && options.join_existing) {
    // Check for a lost log before contacting the cluster.
    RETURN_IF_ERROR(datadir::CheckLogNotLost(env, options.data_dir));
    ASSIGN_OR_RETURN(auto running_cluster, DiscoverCluster(options, callbacks));
    return NodeIdentity{
        running_cluster.cluster, running_cluster.self, {}, std::move(running_cluster)};
  }
  // If the directory is corrupt or belongs to another member, DataDir::Open() reports the error.
  if (initial_identity) return InitialMemberIdentity(*initial_identity);
  return stored.status();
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

}  // namespace synod::node
