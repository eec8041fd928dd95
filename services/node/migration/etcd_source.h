// Opens the source of a migration, which is an etcd snapshot file or the data directory of a
// stopped etcd member. The source is never modified.
//
// Thread safety: keeps no shared state. Blocks on disk I/O.
#ifndef SYNOD_SERVICES_NODE_MIGRATION_ETCD_SOURCE_H_
#define SYNOD_SERVICES_NODE_MIGRATION_ETCD_SOURCE_H_

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "services/store/etcd_snapshot/backup_file.h"

namespace synod::migration {

struct EtcdSourceOptions {
  std::string path;
  std::string wal_dir;  // etcd's --wal-dir. If empty, the WAL is in the data directory.
  // Number of members of the new cluster. If unset, it is not compared with etcd's.
  std::optional<size_t> new_member_count;
  bool allow_fewer_members = false;  // Applies only to a snapshot.
};

// Opens the source's database. Returns FailedPrecondition if the new cluster has fewer members than
// the etcd cluster, or if a data directory may lack acknowledged writes because etcd is running or
// the database lags behind the WAL. Error messages say how to proceed.
absl::StatusOr<etcd_snapshot::BoltFile> OpenEtcdSource(const EtcdSourceOptions& options);

// Returns the number of members for which `etcdutl snapshot restore` has created `data_dir`.
// Returns 0 if the directory has another origin, or if it has since seen a leader of etcd.
absl::StatusOr<size_t> CountRestoredMembers(const std::string& data_dir);

// Returns the IDs of the etcd members that have a CORRUPT alarm, or DataLoss if a record is
// malformed. etcd uses the ID 0 if it cannot tell which member is corrupt.
absl::StatusOr<std::vector<NodeId>> CorruptMembers(const etcd_snapshot::BoltFile& database);

// Returns a hash of the keys, leases, users and roles. Unlike etcd_snapshot::HashRecords(), it is
// equal for two etcd members that have applied the same writes. The new cluster's ID is derived
// from it, so members that were migrated from different data reject each other.
absl::StatusOr<uint64_t> Fingerprint(const etcd_snapshot::BoltFile& database);

}  // namespace synod::migration

#endif  // SYNOD_SERVICES_NODE_MIGRATION_ETCD_SOURCE_H_
