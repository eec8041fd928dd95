// The file system through which RocksDB accesses the disk. It differs from the default in three
// ways:
//   - It syncs the value log before it creates an SST file, and fails if the sync fails. A write
//     becomes durable only through an SST file that is created after the write, so every flush
//     covers the value log, including the flushes that RocksDB starts.
//   - It prevents RocksDB from truncating the target of a symbolic link (shared_files.h).
//   - It exposes reads that do not return (read_watch.h).
//
// Thread-safe.
#ifndef SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_FILE_SYSTEM_H_
#define SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_FILE_SYSTEM_H_

#include <rocksdb/file_system.h>

#include <memory>

#include "services/storage/engine/value_log.h"

namespace synod::storage {

// `log` must outlive the result.
std::shared_ptr<rocksdb::FileSystem> NewEngineFileSystem(ValueLog* log);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_FILE_SYSTEM_H_
