#include "services/storage/engine/rocksdb_options.h"

#include <rocksdb/cache.h>
#include <rocksdb/filter_policy.h>
#include <rocksdb/slice_transform.h>
#include <rocksdb/table.h>

#include <memory>

#include "common/base/descriptor_budget.h"

namespace synod::storage {
namespace {

constexpr int kBackgroundJobs = 2;
constexpr size_t kInfoLogBytes = 1 << 20;
constexpr size_t kWriteBackBytes = 256 << 10;
constexpr int kFilterBitsPerKey = 10;
constexpr double kMemtableFilterShare = 0.01;
constexpr size_t kBlockBytes = 8 << 10;
constexpr int kLevels = 7;
constexpr int kUncompressedLevels = 2;

rocksdb::BlockBasedTableOptions TableOptions(const RocksdbEngineOptions& options) {
  rocksdb::BlockBasedTableOptions table;
  table.block_cache = rocksdb::NewLRUCache(options.block_cache_bytes);
  table.block_size = kBlockBytes;
  // Index and filters live in the cache too, so that memory does not grow with the data.
  table.cache_index_and_filter_blocks = true;
  table.cache_index_and_filter_blocks_with_high_priority = true;
  table.pin_l0_filter_and_index_blocks_in_cache = true;
  table.filter_policy.reset(rocksdb::NewBloomFilterPolicy(kFilterBitsPerKey));
  table.format_version = 5;
  table.data_block_index_type = rocksdb::BlockBasedTableOptions::kDataBlockBinaryAndHash;
  return table;
}

rocksdb::ColumnFamilyOptions ColumnOptions(const RocksdbEngineOptions& options,
                                           const rocksdb::BlockBasedTableOptions& table) {
  rocksdb::ColumnFamilyOptions column;
  column.table_factory.reset(rocksdb::NewBlockBasedTableFactory(table));
  column.write_buffer_size = options.write_buffer_bytes;
  column.max_write_buffer_number = 2;
  // The keys of a batch ascend: each insert starts from where the last one ended.
  column.memtable_insert_with_hint_prefix_extractor.reset(rocksdb::NewCappedPrefixTransform(0));
  column.target_file_size_base = options.write_buffer_bytes;
  column.max_bytes_for_level_base = 4 * options.write_buffer_bytes;
  // Young data is rewritten soon: compressing it would cost more than it saves.
  column.num_levels = kLevels;
  column.compression_per_level.assign(kLevels, rocksdb::kLZ4Compression);
  for (int level = 0; level < kUncompressedLevels; ++level) {
    column.compression_per_level[static_cast<size_t>(level)] = rocksdb::kNoCompression;
  }
  return column;
}

}  // namespace

rocksdb::DBOptions DatabaseOptions(const RocksdbEngineOptions& options) {
  rocksdb::DBOptions database;
  database.create_if_missing = true;
  database.create_missing_column_families = true;
  database.atomic_flush = true;
  database.avoid_flush_during_shutdown = true;
  database.db_write_buffer_size = 3 * options.write_buffer_bytes;
  database.max_background_jobs = kBackgroundJobs;
  // A file reaches the disk in pieces, so that no sync of the acceptor log waits behind all of it.
  database.bytes_per_sync = kWriteBackBytes;
  database.max_open_files = static_cast<int>(DescriptorBudget::ForProcess().engine_files);
  // There is one writer, and the insert hint works without concurrent writes only.
  database.allow_concurrent_memtable_write = false;
  database.info_log_level = rocksdb::WARN_LEVEL;
  database.max_log_file_size = kInfoLogBytes;
  database.keep_log_file_num = 2;
  database.stats_dump_period_sec = 0;
  database.stats_persist_period_sec = 0;
  return database;
}

std::vector<rocksdb::ColumnFamilyDescriptor> ColumnDescriptors(
    const RocksdbEngineOptions& options) {
  const rocksdb::BlockBasedTableOptions table = TableOptions(options);
  const rocksdb::ColumnFamilyOptions common = ColumnOptions(options, table);
  // Most keys that are read were not written lately.
  rocksdb::ColumnFamilyOptions current = common;
  current.memtable_whole_key_filtering = true;
  current.memtable_prefix_bloom_size_ratio = kMemtableFilterShare;
  // The history's files do not overlap, and nobody asks it for a record that is not there.
  rocksdb::BlockBasedTableOptions unfiltered = table;
  unfiltered.filter_policy = nullptr;
  return {{rocksdb::kDefaultColumnFamilyName, common},
          {"current", current},
          {"history", ColumnOptions(options, unfiltered)},
          {"values", common}};
}

}  // namespace synod::storage
