#include "services/tools/ctl/follow/etcd_releases.h"

#include <array>
#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "etcd/cluster.grpc.pb.h"
#include "etcd/maintenance.grpc.pb.h"

namespace synod::ctl {
namespace {

using EtcdRelease = std::array<int, 3>;

constexpr EtcdRelease kFirstEtcdWithCompleteWatches = {3, 5, 18};
constexpr EtcdRelease kFirstEtcdWithAuthorizedAlarms = {3, 5, 36};

// A malformed version yields an old release.
EtcdRelease ParseEtcdRelease(absl::string_view version) {
  const std::vector<absl::string_view> parts = absl::StrSplit(version, absl::ByAnyChar(".-+"));
  EtcdRelease release = {};
  for (size_t i = 0; i < release.size(); ++i) {
    if (i >= parts.size() || !absl::SimpleAtoi(parts[i], &release[i])) return {};
  }
  return release;
}

absl::Status CheckMemberRelease(const std::string& name, const std::string& version,
                                ReleaseCheck check) {
  const EtcdRelease release = ParseEtcdRelease(version);
  if (release < kFirstEtcdWithCompleteWatches) {
    return absl::FailedPreconditionError(absl::StrCat(
        "member ", name, " runs etcd ", version,
        ", whose watches can omit events; upgrade etcd to 3.5.36 or later, or stop it and migrate "
        "a snapshot"));
  }
  if (check.is_for_switch && check.has_authentication && release < kFirstEtcdWithAuthorizedAlarms) {
    return absl::FailedPreconditionError(
        absl::StrCat("member ", name, " runs etcd ", version,
                     ", which would stop checking permissions at the alarms of a switch; upgrade "
                     "etcd to 3.5.36 or later"));
  }
  return absl::OkStatus();
}

}  // namespace

absl::Status CheckEtcdReleases(RetryingClient& etcd, ReleaseCheck check) {
  using etcdserverpb::Cluster;
  using etcdserverpb::Maintenance;
  // The storage version is that of the oldest member, so a stalled member need not respond.
  ASSIGN_OR_RETURN(const auto first, etcd.Call<Maintenance>(&Maintenance::Stub::Status, {}));
  if (ParseEtcdRelease(first.storageversion()) >= kFirstEtcdWithAuthorizedAlarms)
    return absl::OkStatus();

  std::map<uint64_t, std::string> versions = {{first.header().member_id(), first.version()}};
  const auto read_version = [&](const std::string& endpoint) {
    const auto channel = etcd.session().ConnectTo(endpoint);
    const auto status = Call<Maintenance>(etcd.session(), channel, &Maintenance::Stub::Status, {});
    if (status.ok() && status->header().cluster_id() == first.header().cluster_id())
      versions.emplace(status->header().member_id(), status->version());
  };
  for (const std::string& endpoint : etcd.session().endpoints()) read_version(endpoint);

  ASSIGN_OR_RETURN(const auto list, etcd.Call<Cluster>(&Cluster::Stub::MemberList, {}));
  for (const etcdserverpb::Member& member : list.members()) {
    for (const std::string& url : member.clienturls()) {
      if (!versions.contains(member.id())) read_version(url);
    }
    if (const auto found = versions.find(member.id()); found != versions.end()) {
      RETURN_IF_ERROR(CheckMemberRelease(member.name(), found->second, check));
    } else if (check.is_for_switch) {
      return absl::FailedPreconditionError(absl::StrCat(
          "cannot check the release of etcd's member ", member.name(), " (", absl::Hex(member.id()),
          "); add its address to --follow, start it, or remove it from etcd"));
    }
  }
  return absl::OkStatus();
}

}  // namespace synod::ctl
