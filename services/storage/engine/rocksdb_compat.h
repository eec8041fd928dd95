// Hides the differences between the supported releases of RocksDB, 7.8 to 11.
#ifndef SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_COMPAT_H_
#define SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_COMPAT_H_

#include <rocksdb/db.h>

#include <cstdint>
#include <memory>

namespace synod::storage {

// Calls DB::Open() with `arguments`, and stores the database in `db`.
rocksdb::Status OpenDatabase(std::unique_ptr<rocksdb::DB>& db, const auto&... arguments) {
  if constexpr (requires { rocksdb::DB::Open(arguments..., &db); }) {
    return rocksdb::DB::Open(arguments..., &db);
  } else {
    rocksdb::DB* opened = nullptr;
    rocksdb::Status status = rocksdb::DB::Open(arguments..., &opened);
    db.reset(opened);
    return status;
  }
}

// Likewise for DB::OpenForReadOnly().
rocksdb::Status OpenDatabaseReadOnly(std::unique_ptr<rocksdb::DB>& db, const auto&... arguments) {
  if constexpr (requires { rocksdb::DB::OpenForReadOnly(arguments..., &db); }) {
    return rocksdb::DB::OpenForReadOnly(arguments..., &db);
  } else {
    rocksdb::DB* opened = nullptr;
    rocksdb::Status status = rocksdb::DB::OpenForReadOnly(arguments..., &opened);
    db.reset(opened);
    return status;
  }
}

// Makes RocksDB rewrite its manifest at this size. By default, newer releases treat the size as a
// minimum, and let the manifest grow to six times its live contents.
void LimitManifestSize(auto& options, uint64_t bytes) {
  options.max_manifest_file_size = bytes;
  if constexpr (requires { options.max_manifest_space_amp_pct; }) {
    options.max_manifest_space_amp_pct = 10;
  }
}

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_COMPAT_H_
