#include "common/net/initial_cluster.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/escaping.h"

namespace synod {
namespace {

absl::Status InitialClusterError(absl::string_view problem) {
  return absl::InvalidArgumentError(absl::StrCat("--initial-cluster: ", problem));
}

std::string JoinUrls(const std::vector<Url>& urls) {
  return absl::StrJoin(urls, ",", [](std::string* out, const Url& url) { *out += url.ToString(); });
}

}  // namespace

std::string DefaultDataDir(absl::string_view name) {
  return absl::StrCat(name, ".synod");
}

absl::StatusOr<std::vector<ClusterMember>> ParseInitialCluster(const InitialClusterFlags& flags) {
  if (const absl::Status status = CheckMemberName(flags.name); !status.ok()) {
    return absl::InvalidArgumentError(absl::StrCat("--name: ", status.message()));
  }
  const bool has_advertised_urls = !flags.initial_advertise_peer_urls.empty();
  auto urls = ParseUrlList(has_advertised_urls ? flags.initial_advertise_peer_urls
                                               : flags.listen_peer_urls);
  if (!urls.ok()) {
    return absl::InvalidArgumentError(
        absl::StrCat("--initial-advertise-peer-urls: ", urls.status().message()));
  }
  if (flags.initial_cluster.empty()) {
    return std::vector<ClusterMember>{ClusterMember{std::string(flags.name), *std::move(urls)}};
  }
  auto members = ParseCluster(flags.initial_cluster);
  if (!members.ok()) return InitialClusterError(members.status().message());
  if (!flags.is_joining && members->size() > kMaxInitialMembers) {
    return InitialClusterError(absl::StrCat("lists ", members->size(), " members; the limit is ",
                                            kMaxInitialMembers, " voters"));
  }
  const auto self =
      std::find_if(members->begin(), members->end(),
                   [&](const ClusterMember& member) { return member.name == flags.name; });
  if (self == members->end()) {
    return InitialClusterError(absl::StrCat("has no entry for --name=", QuoteForShell(flags.name)));
  }
  if (has_advertised_urls && !std::is_permutation(urls->begin(), urls->end(),
                                                  self->peer_urls.begin(), self->peer_urls.end())) {
    return InitialClusterError(
        absl::StrCat("lists ", flags.name, " with URLs ", JoinUrls(self->peer_urls),
                     ", but --initial-advertise-peer-urls is ", JoinUrls(*urls)));
  }
  return members;
}

}  // namespace synod
