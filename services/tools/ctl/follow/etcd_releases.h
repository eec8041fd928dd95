// Rejects the releases of etcd from which a standby cannot safely take over.
//
// The function keeps no state, and blocks on etcd's members.
#ifndef SYNOD_SERVICES_TOOLS_CTL_FOLLOW_ETCD_RELEASES_H_
#define SYNOD_SERVICES_TOOLS_CTL_FOLLOW_ETCD_RELEASES_H_

#include "absl/status/status.h"
#include "services/tools/ctl/client/retrying_client.h"

namespace synod::ctl {

struct ReleaseCheck {
  bool is_for_switch = false;  // Otherwise, the members that do not respond are skipped.
  bool has_authentication = false;
};

// Returns FailedPrecondition if a member has such a release.
absl::Status CheckEtcdReleases(RetryingClient& etcd, ReleaseCheck check);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_FOLLOW_ETCD_RELEASES_H_
