#include "services/replication/cluster/membership/join_decision.h"

#include <algorithm>
#include <functional>
#include <set>

#include "absl/algorithm/container.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "services/replication/cluster/membership/member_attributes.h"

namespace synod::cluster {
namespace {

template <class... Reason>
JoinDecision WaitBecause(const Reason&... reason) {
  return {JoinDecision::Wait{absl::StrCat(reason...)}};
}

// Returns whether the responder is the one of `members` that has the dialed URL. A stale DNS record
// can lead to another node, even to a member of an unrelated cluster.
template <class Members>
bool IsIntendedSeed(const SeedReport& report, const Members& members) {
  const auto seed = std::ranges::find(members, report.result->seed, &Members::value_type::id);
  return seed != members.end() && absl::c_linear_search(seed->peer_urls, report.url.ToString());
}

// `reports` are the members of existing clusters, newest configuration first.
JoinDecision JoinExistingCluster(JoinMember self, const std::vector<const SeedReport*>& reports) {
  const DiscoveryResult& newest = *reports.front()->result;
  std::vector<Url> seeds;
  for (const SeedReport* report : reports) {
    if (report->result->cluster_uuid != newest.cluster_uuid) {
      return WaitBecause(reports.front()->name, " and ", report->name,
                         " belong to different clusters; list the members of only one cluster in "
                         "--initial-cluster");
    }
    seeds.push_back(report->url);
  }
  if (std::ranges::count(newest.members, self.id, &Member::id) != 0) {
    return {JoinResult{newest.cluster, self.id, newest.configuration_version, newest.members,
                       newest.cluster_uuid}};
  }
  const std::vector<Member> conflicts =
      FindByNameOrPeerUrl(newest.members, self.name, self.peer_urls);
  self.replaced_id = conflicts.empty() ? NodeId() : conflicts.front().id;
  return {JoinDecision::Request{std::move(self), newest.cluster_uuid, std::move(seeds)}};
}

// Returns why the seed prevents this node from bootstrapping a cluster, or an empty string.
std::string BootstrapObstacle(const SeedReport& report, const std::optional<Identity>& identity) {
  if (!report.result.ok()) return std::string(report.result.status().message());
  if (report.result->cluster_uuid) return "the member that responded does not advertise this URL";
  if (!identity) return "has not bootstrapped the cluster yet";
  if (report.result->cluster != identity->cluster) {
    return "has a different --initial-cluster or --initial-cluster-token, or was not restored from "
           "the same backup";
  }
  if (!IsIntendedSeed(report, identity->members)) return "another node responded";
  if (report.result->knows_caller) {
    return "has recorded an earlier log of this node; if the cluster does not become available, "
           "empty the data directories of all members";
  }
  return "";
}

}  // namespace

JoinDecision DecideJoin(const JoinInputs& inputs) {
  std::vector<const SeedReport*> members;
  std::vector<std::string> obstacles;
  for (const SeedReport& report : inputs.seeds) {
    if (report.result.ok() && report.result->cluster_uuid &&
        IsIntendedSeed(report, report.result->members)) {
      members.push_back(&report);
    } else if (const std::string obstacle = BootstrapObstacle(report, inputs.initial_identity);
               !obstacle.empty()) {
      obstacles.push_back(absl::StrCat(report.name, " at ", report.url.ToString(), ": ", obstacle));
    }
  }
  if (!members.empty()) {
    std::ranges::stable_sort(members, std::greater(), [](const SeedReport* report) {
      return report->result->configuration_version;
    });
    return JoinExistingCluster(inputs.self, members);
  }
  if (!obstacles.empty()) return WaitBecause(absl::StrJoin(obstacles, "; "));
  if (!inputs.initial_identity) return WaitBecause("--initial-cluster lists no other member");
  if (inputs.dialed_by) {
    return WaitBecause("member ", *inputs.dialed_by,
                       " of an existing cluster still dials this node; add that member to "
                       "--initial-cluster to join its cluster, or stop it to bootstrap a new one");
  }
  return {JoinDecision::Bootstrap{}};
}

bool IsRemovalConfirmed(const FormerMember& member, const std::vector<SeedReport>& reports) {
  constexpr size_t kRequiredVoters = 2;
  const auto lacks_member = [&](const DiscoveryResult& result) {
    return std::ranges::count(result.members, member.id, &Member::id) == 0;
  };
  const DiscoveryResult* newest = nullptr;
  std::set<NodeId> confirming;
  for (const SeedReport& report : reports) {
    if (!report.result.ok()) continue;
    const DiscoveryResult& result = *report.result;
    if (result.cluster != member.cluster || !result.cluster_uuid) continue;
    if (member.cluster_uuid && result.cluster_uuid != member.cluster_uuid) continue;
    if (result.configuration_version <= member.configuration_version) continue;
    if (lacks_member(result)) confirming.insert(result.seed);
    if (newest == nullptr || result.configuration_version > newest->configuration_version) {
      newest = &result;
    }
  }
  if (newest == nullptr || !lacks_member(*newest)) return false;
  size_t voters = 0;
  size_t confirming_voters = 0;
  for (const Member& other : newest->members) {
    if (other.non_voting) continue;
    ++voters;
    confirming_voters += confirming.count(other.id);
  }
  return voters > 0 && confirming_voters >= std::min(kRequiredVoters, voters);
}

}  // namespace synod::cluster
