// Finds the data in an etcd database that exceeds Synod's limits. Only the latest version of each
// key is considered, because a migration drops the history.
//
// Thread safety: keeps no shared state. Blocks on disk I/O, and uses about 60 bytes of memory per
// key.
#ifndef SYNOD_SERVICES_NODE_MIGRATION_DATA_LIMITS_H_
#define SYNOD_SERVICES_NODE_MIGRATION_DATA_LIMITS_H_

#include <cstdint>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "common/limits/request_size.h"
#include "services/store/etcd_snapshot/bolt_file.h"

namespace synod::migration {

// The limits that depend on the new member.
struct DataLimits {
  int64_t max_request_bytes = kDefaultMaxRequestBytes;
  int64_t quota_backend_bytes = 0;  // Zero or less means no limit.
  std::string data_dir = {};        // The new data directory, whose volume must hold the data.
};

struct LimitReport {
  uint64_t key_count = 0;
  uint64_t estimated_bytes = 0;  // Size of the new database before compression.
  // One line for each key, lease or total that exceeds a limit, including the consequence.
  std::vector<std::string> violations;
  bool can_import = true;  // False if a violation makes the import fail.
};

// Returns DataLoss if the database is corrupt.
absl::StatusOr<LimitReport> CheckDataLimits(const etcd_snapshot::BoltFile& database,
                                            const DataLimits& limits);

}  // namespace synod::migration

#endif  // SYNOD_SERVICES_NODE_MIGRATION_DATA_LIMITS_H_
