// Compares the keys of a standby with those of etcd at one revision, page by page. The values, the
// revisions, the versions and the leases of the keys must all be equal.
//
// The functions keep no state, and block on both clusters.
#ifndef SYNOD_SERVICES_TOOLS_CTL_FOLLOW_COMPARISON_H_
#define SYNOD_SERVICES_TOOLS_CTL_FOLLOW_COMPARISON_H_

#include <cstdint>
#include <string>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "services/tools/ctl/client/retrying_client.h"

namespace synod::ctl {

// Returns the FailedPrecondition error for a standby that differs from etcd.
absl::Status DivergenceError(absl::string_view evidence);

// Returns the start of `key`, for a message.
std::string QuoteKeyPrefix(absl::string_view key);

// Returns the number of keys, or DivergenceError().
absl::StatusOr<int64_t> CompareAllKeys(RetryingClient& synod, RetryingClient& etcd,
                                       int64_t revision);
// Likewise, but only for the first page.
absl::Status CompareFirstKeys(RetryingClient& synod, RetryingClient& etcd, int64_t revision);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_FOLLOW_COMPARISON_H_
