// The records in which balancers keep their shared settings and their reports
// (protos/synod/cluster/v1/balancers.proto). They are outside the key space, so no delete, undo or
// mirror can reach them. The state machine does not interpret them. One version number guards all
// changes that depend on an earlier read.
//
// Thread safety: all functions are stateless.
#ifndef SYNOD_SERVICES_STORE_KV_BALANCER_RECORDS_H_
#define SYNOD_SERVICES_STORE_KV_BALANCER_RECORDS_H_

#include <cstdint>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/mvcc/versions.h"
#include "services/store/kv/mvcc/write_set.h"

namespace synod::kv {

// All functions return the errors of the engine.

// Returns 0 before the first change.
absl::StatusOr<int64_t> ReadBalancerVersion(const Versions& versions);
// Returns an empty string if there is no such record.
absl::StatusOr<std::string> ReadBalancerRecord(const Versions& versions, absl::string_view name);
// Returns the values of the records whose names start with `prefix`.
absl::StatusOr<std::vector<std::string>> ListBalancerRecords(const Versions& versions,
                                                             absl::string_view prefix);

absl::StatusOr<BalancerRecordsResponse> ChangeBalancerRecords(
    WriteSet& writes, const BalancerRecordsRequest& request);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_BALANCER_RECORDS_H_
