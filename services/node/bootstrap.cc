#include "services/node/bootstrap.h"

#include <future>
#include <set>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/time/clock.h"
#include "services/cluster/membership/identity.h"
#include "services/cluster/membership/member_attributes.h"
#include "services/node/disk/data_dir.h"
#include "services/peers/calls/join_call.h"
#include "services/storage/env.h"
#include "services/storage/log/format/identity.h"

namespace synod::node {
namespace {

// Timeout of a single join request.
constexpr absl::Duration kJoinCallTimeout = absl::Seconds(3);

constexpr absl::Duration kJoinRetryDelay = absl::Milliseconds(200);
constexpr absl::Duration kJoinTimeout = absl::Seconds(20);

std::vector<std::string> LocalPeerUrls(const NodeOptions& options) {
  for (const ClusterMember& member : options.initial_cluster) {
    if (member.name == options.name) return cluster::SortedUrlStrings(member.peer_urls);
  }
  return {};
}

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
  if (options.initial_cluster.size() < 2) {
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
  const std::string& token = options.initial_cluster_token;
  const cluster::Identity derived_identity =
      cluster::DeriveIdentity(options.name, options.initial_cluster, token);
  const auto stored_identity =
      storage::ReadIdentity(storage::Env::Posix(), absl::StrCat(options.data_dir, "/log"));
  if (stored_identity.ok()) {
    const cluster::Identity restored_identity = cluster::DeriveIdentity(
        options.name, options.initial_cluster, cluster::RestoredClusterToken(token));
    if (stored_identity->node == derived_identity.self &&
        stored_identity->cluster == derived_identity.cluster) {
      return NodeIdentity{stored_identity->cluster,
                          stored_identity->node,
                          cluster::InitialConfiguration(derived_identity),
                          {}};
    }
    if (stored_identity->node == restored_identity.self &&
        cluster::IsRestoredClusterId(stored_identity->cluster, restored_identity.cluster)) {
      return NodeIdentity{stored_identity->cluster,
                          stored_identity->node,
                          cluster::InitialConfiguration(restored_identity),
                          {},
                          /*restored=*/true};
    }
    if (options.join_existing)
      return NodeIdentity{stored_identity->cluster, stored_identity->node, {}, {}};
  } else if (absl::IsNotFound(stored_identity.status()) && options.join_existing) {
    // Check for a lost log before contacting the cluster.
    storage::Env* const env = storage::Env::Posix();
    if (auto status = CheckLogNotLost(env, options.data_dir); !status.ok()) return status;
    auto running_cluster = DiscoverCluster(options, callbacks);
    if (!running_cluster.ok()) return running_cluster.status();
    return NodeIdentity{
        running_cluster->cluster, running_cluster->self, {}, *std::move(running_cluster)};
  }
  // If the directory is corrupt or belongs to another member, DataDir::Open() reports the error.
  return NodeIdentity{derived_identity.cluster,
                      derived_identity.self,
                      cluster::InitialConfiguration(derived_identity),
                      {}};
}

}  // namespace synod::node
