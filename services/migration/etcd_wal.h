// Finds writes that are in etcd's write-ahead log (WAL) but may be missing from its database.
//
// etcd acknowledges a write once it is in the WAL, and commits its database file only periodically.
// The database records the index of the last WAL entry that it contains (the consistent index).
//
// Thread safety: keeps no shared state. Blocks on disk I/O.
#ifndef SYNOD_SERVICES_MIGRATION_ETCD_WAL_H_
#define SYNOD_SERVICES_MIGRATION_ETCD_WAL_H_

#include <cstdint>
#include <string>

#include "absl/status/status.h"

namespace synod::migration {

// Returns OK if no entry above `consistent_index` can change keys, leases, users or roles. The
// check is conservative: an entry counts even if it was never committed or would have failed.
// Errors:
//   - NotFound: `wal_dir` contains no WAL file.
//   - FailedPrecondition: the database may lack writes.
//   - DataLoss: a record is torn or malformed, so later entries cannot be checked.
absl::Status CheckWalApplied(const std::string& wal_dir, uint64_t consistent_index);

}  // namespace synod::migration

#endif  // SYNOD_SERVICES_MIGRATION_ETCD_WAL_H_
