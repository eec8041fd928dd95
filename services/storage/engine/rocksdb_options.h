// RocksDB tuning for the database and for each column family (see Column in engine.h).
#ifndef SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_OPTIONS_H_
#define SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_OPTIONS_H_

#include <rocksdb/db.h>

#include <memory>
#include <vector>

#include "services/storage/engine/rocksdb_engine.h"
#include "services/storage/engine/value_log.h"

namespace synod::storage {

// The number of level-0 files at which a column is compacted.
inline constexpr int kLevel0CompactionTrigger = 4;

rocksdb::DBOptions DatabaseOptions(const RocksdbEngineOptions& options, rocksdb::Env* env);
ValueLog::Options ValueLogOptions(const RocksdbEngineOptions& options);

// Returns one descriptor per Column, in enum order.
std::vector<rocksdb::ColumnFamilyDescriptor> ColumnDescriptors(
    const RocksdbEngineOptions& options,
    const std::shared_ptr<rocksdb::MemTableRepFactory>& memtable_factory);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_OPTIONS_H_
