// Checks the files that list RocksDB's tables. RocksDB mistakes some damage in them for a write
// that a crash has interrupted. It then opens an older state and deletes the newer tables.
#ifndef SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_MANIFEST_H_
#define SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_MANIFEST_H_

#include <cstdint>
#include <string>

#include "absl/status/statusor.h"

namespace synod::storage {

// Durably corrects the file CURRENT in `dir`, and one flipped bit per record of the MANIFEST that
// it names. Returns the number of corrections. Returns DataLoss if an intact record follows an
// uncorrectable one. Call this function before opening the database.
absl::StatusOr<uint64_t> CorrectRocksdbManifest(const std::string& dir);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_MANIFEST_H_
