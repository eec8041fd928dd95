// Stores the manifest of a ValueLog in RocksDB, in the same atomic writes as the references to the
// values. The records are in the default column family:
//
//   "engine.values.file." number (u64)  -> size of the file (u32)
//   "engine.values.last"                -> the highest file number that has been used (u64)
//
// Thread safety: see Engine.
#ifndef SYNOD_SERVICES_STORAGE_ENGINE_VALUE_LOG_MANIFEST_H_
#define SYNOD_SERVICES_STORAGE_ENGINE_VALUE_LOG_MANIFEST_H_

#include <rocksdb/db.h>

#include <cstdint>
#include <vector>

#include "absl/status/status.h"
#include "services/storage/engine/value_log.h"

namespace synod::storage {

// The part of an EngineBatch that concerns the value log.
struct ValueLogChanges {
  absl::string_view appended_records;
  std::vector<uint64_t> deleted_files;
};

// Adds the manifest updates for `changes` to `batch`. `tail` is the tail before the changes.
rocksdb::Status UpdateValueLogManifest(ValueExtent tail, const ValueLogChanges& changes,
                                       rocksdb::WriteBatch& batch);

// Reads the manifest from `db` and calls ValueLog::Recover().
absl::Status RecoverValueLog(rocksdb::DB& db, ValueLog& log);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_VALUE_LOG_MANIFEST_H_
