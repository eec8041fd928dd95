// Opens the source of a migration, which is an etcd snapshot file or the data directory of a
// stopped etcd member. The source is never modified.
//
// Thread safety: keeps no shared state. Blocks on disk I/O.
#ifndef SYNOD_SERVICES_MIGRATION_ETCD_SOURCE_H_
#define SYNOD_SERVICES_MIGRATION_ETCD_SOURCE_H_

#include <cstddef>
#include <cstdint>
#include <string>

#include "absl/status/statusor.h"
#include "services/backup/backup_file.h"

namespace synod::migration {

struct EtcdSourceOptions {
  std::string path;
  std::string wal_dir;          // etcd's --wal-dir. If empty, the WAL is in the data directory.
  size_t new_member_count = 1;  // Number of members of the new cluster.
};

// Opens the source's database. A data directory is accepted only if no acknowledged write can be
// lost: etcd is not running, the database contains every write in the WAL, and the new cluster has
// at least as many members as the etcd cluster. Error messages say how to proceed.
absl::StatusOr<backup::BoltFile> OpenEtcdSource(const EtcdSourceOptions& options);

// Returns a hash of the keys, leases, users and roles. Unlike backup::HashRecords(), it is equal
// for two etcd members that have applied the same writes. The new cluster's ID is derived from it,
// so members that were migrated from different data reject each other.
absl::StatusOr<uint64_t> Fingerprint(const backup::BoltFile& database);

}  // namespace synod::migration

#endif  // SYNOD_SERVICES_MIGRATION_ETCD_SOURCE_H_
