// Checks the files that list RocksDB's tables. RocksDB mistakes some damage in them for a write
// that a crash has interrupted. It then opens an older state and deletes the newer tables.
//
// Thread safety: all functions are stateless, and perform blocking I/O.
#ifndef SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_MANIFEST_H_
#define SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_MANIFEST_H_

#include <cstdint>
#include <string>
#include <vector>

#include "absl/status/statusor.h"

namespace synod::storage {

// Rewrites a damaged or missing file CURRENT of the closed database in `dir`, provided that there
// is only one MANIFEST to name. Returns true if it did.
absl::StatusOr<bool> RestoreRocksdbCurrent(const std::string& dir);

// Returns DataLoss if an intact record follows a damaged one in the MANIFEST of the closed database
// in `dir`. Missing files are left for RocksDB to report. A failed read returns its AsDamage().
absl::Status CheckRocksdbManifest(const std::string& dir);

// Prepares a temporary copy of a database for disaster recovery. Corrects one flipped bit in each
// record of a MANIFEST, and makes CURRENT name the MANIFEST if there is only one. Other damage is
// left for the engine to report. Returns only I/O errors.
//
// RocksDB's RepairDB() is not a safe alternative. Without the MANIFEST, it cannot recognize
// obsolete tables or those of an interrupted flush, so it may restore old values and deleted keys.
absl::Status SalvageRocksdbMetadata(const std::string& dir);

// The files of an open database other than its tables.
struct RocksdbMetadata {
  std::vector<std::string> names;  // Each starts with a slash.
  uint64_t manifest_bytes = 0;     // Excludes a record that is being written.
};

// Returns DataLoss if one of these files in `dir` is missing, unreadable or damaged. Other
// errors, such as a lack of descriptors, say nothing about the files.
absl::Status VerifyRocksdbMetadata(const std::string& dir, const RocksdbMetadata& metadata);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_MANIFEST_H_
