// Decides whether the cluster version (kv/model/cluster_version.h) may be raised. The automatic
// finalization of an upgrade and the operator's command both use this rule.
//
// Thread safety: all functions are pure.
#ifndef SYNOD_SERVICES_REPLICATION_INTERFACE_UPGRADE_READINESS_H_
#define SYNOD_SERVICES_REPLICATION_INTERFACE_UPGRADE_READINESS_H_

#include <algorithm>

#include "absl/types/span.h"
#include "services/replication/interface/member_change.h"
#include "services/store/kv/model/cluster_version.h"

namespace synod::cluster {

struct UpgradeReadiness {
  // The highest version that this release or any connected member supports.
  kv::ClusterVersion target = kv::kNewestClusterVersion;
  // A member that does not support `target`, or null if no such member is known.
  const Member* outdated = nullptr;
  // A member whose supported versions are unknown, or null if there is none.
  const Member* unreachable = nullptr;

  bool is_ready() const { return outdated == nullptr && unreachable == nullptr; }
};

// `members` must be the complete member list, including the non-voting members. The result points
// into it.
inline UpgradeReadiness CheckUpgradeReadiness(absl::Span<const Member> members) {
  UpgradeReadiness readiness;
  for (const Member& member : members) {
    readiness.target = std::max(readiness.target, member.supported_versions.max);
  }
  for (const Member& member : members) {
    if (!member.supported_versions.is_known()) {
      readiness.unreachable = &member;
    } else if (member.supported_versions.max < readiness.target) {
      readiness.outdated = &member;
    }
  }
  return readiness;
}

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_INTERFACE_UPGRADE_READINESS_H_
