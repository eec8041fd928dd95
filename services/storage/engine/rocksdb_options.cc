#include "services/storage/engine/rocksdb_options.h"

#include <rocksdb/cache.h>
#include <rocksdb/filter_policy.h>
#include <rocksdb/table.h>

#include <algorithm>
#include <array>
#include <bit>
#include <cstdarg>
#include <cstdint>
#include <cstdio>

#include "common/limits/descriptor_budget.h"
#include "common/log/logger.h"
#include "services/storage/engine/rocksdb_compat.h"

namespace synod::storage {
namespace {

// One flush and one compaction. RocksdbPacing assumes that flushes do not run concurrently.
constexpr int kMaxBackgroundJobs = 2;
// RocksDB rewrites its manifest at this size. The default of 1 GiB could fill a small volume.
constexpr uint64_t kMaxManifestBytes = 4 << 20;
constexpr size_t kBytesPerSync = 256 << 10;
constexpr int kFilterBitsPerKey = 10;
constexpr double kMemtableFilterSizeRatio = 0.01;
constexpr size_t kBlockBytes = 8 << 10;
// With long keys, the index of a file has megabytes. If it did not fit into its shard of the cache,
// every lookup would read it again.
constexpr size_t kMinCacheShardBytes = 16 << 20;
constexpr int kMaxCacheShardBits = 6;
constexpr int kNumLevels = 7;
constexpr int kNumUncompressedLevels = 2;

// Replaces RocksDB's own log file, whose writer fails an assertion after a failed write.
class InfoLog final : public rocksdb::Logger {
 public:
  explicit InfoLog(synod::Logger* logger)
      : rocksdb::Logger(rocksdb::ERROR_LEVEL), logger_(logger) {}

  void Logv(const char* /*format*/, va_list /*arguments*/) override {}
  __attribute__((format(printf, 3, 0))) void Logv(rocksdb::InfoLogLevel level, const char* format,
                                                  va_list arguments) override {
    if (logger_ == nullptr || level < rocksdb::ERROR_LEVEL || level > rocksdb::FATAL_LEVEL) return;
    std::array<char, 1024> text{};
    std::vsnprintf(text.data(), text.size(), format, arguments);
    logger_->Warn("the database reported an error").With("error", absl::string_view(text.data()));
  }

 private:
  synod::Logger* const logger_;
};

rocksdb::BlockBasedTableOptions TableOptions(const RocksdbEngineOptions& options) {
  rocksdb::BlockBasedTableOptions table;
  const int shard_bits = std::min(
      static_cast<int>(std::bit_width(options.block_cache_bytes / kMinCacheShardBytes / 2)),
      kMaxCacheShardBits);
  table.block_cache = rocksdb::NewLRUCache(options.block_cache_bytes, shard_bits);
  table.block_size = kBlockBytes;
  // Share prefixes in the index too. With long keys, it could otherwise be as large as the data.
  table.index_block_restart_interval = table.block_restart_interval;
  // Keep index and filter blocks in the cache so that memory usage does not grow with the data.
  table.cache_index_and_filter_blocks = true;
  table.cache_index_and_filter_blocks_with_high_priority = true;
  table.pin_l0_filter_and_index_blocks_in_cache = true;
  table.filter_policy.reset(rocksdb::NewBloomFilterPolicy(kFilterBitsPerKey));
  table.format_version = 5;
  table.data_block_index_type = rocksdb::BlockBasedTableOptions::kDataBlockBinaryAndHash;
  return table;
}

rocksdb::ColumnFamilyOptions ColumnOptions(
    const RocksdbEngineOptions& options, const rocksdb::BlockBasedTableOptions& table,
    const std::shared_ptr<rocksdb::MemTableRepFactory>& memtable_factory) {
  rocksdb::ColumnFamilyOptions column;
  column.memtable_factory = memtable_factory;
  column.table_factory.reset(rocksdb::NewBlockBasedTableFactory(table));
  column.write_buffer_size = options.write_buffer_bytes;
  column.max_write_buffer_number = 2;
  column.disable_auto_compactions = options.is_salvaging;
  column.level0_file_num_compaction_trigger = kLevel0CompactionTrigger;
  column.target_file_size_base = options.write_buffer_bytes;
  column.max_bytes_for_level_base = 4 * options.write_buffer_bytes;
  // Compaction soon rewrites the first levels, so they are not worth compressing.
  column.num_levels = kNumLevels;
  column.compression_per_level.assign(kNumLevels, rocksdb::kLZ4Compression);
  for (int level = 0; level < kNumUncompressedLevels; ++level) {
    column.compression_per_level[static_cast<size_t>(level)] = rocksdb::kNoCompression;
  }
  return column;
}

// The SST files and the value log share the engine's descriptors equally.
size_t MaxOpenFiles() {
  return DescriptorBudget::ForProcess().engine_files / 2;
}

}  // namespace

ValueLog::Options ValueLogOptions(const RocksdbEngineOptions& options) {
  return {.env = options.value_log_env,
          .dir = options.dir,
          .max_buffered_bytes = options.write_buffer_bytes,
          .max_open_files = MaxOpenFiles(),
          .is_read_only = options.is_read_only};
}

rocksdb::DBOptions DatabaseOptions(const RocksdbEngineOptions& options, rocksdb::Env* env) {
  rocksdb::DBOptions database;
  database.env = env;
  database.create_if_missing = !options.is_read_only;
  database.paranoid_checks = !options.is_read_only && !options.is_salvaging;
  database.create_missing_column_families = true;
  database.atomic_flush = true;
  database.avoid_flush_during_shutdown = true;
  database.db_write_buffer_size = 3 * options.write_buffer_bytes;
  database.max_background_jobs = kMaxBackgroundJobs;
  database.max_file_opening_threads = 1;  // RocksDB aborts if it cannot start another thread.
  // Write SST files to disk incrementally, so that a sync of the acceptor log never has to wait for
  // a whole SST file to be written.
  database.bytes_per_sync = kBytesPerSync;
  database.max_open_files = static_cast<int>(MaxOpenFiles());
  LimitManifestSize(database, kMaxManifestBytes);
  database.allow_concurrent_memtable_write = false;  // The engine has only one writer.
  database.info_log = std::make_shared<InfoLog>(options.logger);
  database.stats_dump_period_sec = 0;
  database.stats_persist_period_sec = 0;
  return database;
}

std::vector<rocksdb::ColumnFamilyDescriptor> ColumnDescriptors(
    const RocksdbEngineOptions& options,
    const std::shared_ptr<rocksdb::MemTableRepFactory>& memtable_factory) {
  const rocksdb::BlockBasedTableOptions table = TableOptions(options);
  const rocksdb::ColumnFamilyOptions common_options =
      ColumnOptions(options, table, memtable_factory);
  // Most reads of the kCurrent column are for keys that are not in the memtable, so give the
  // memtable a Bloom filter.
  rocksdb::ColumnFamilyOptions current_column_options = common_options;
  current_column_options.memtable_whole_key_filtering = true;
  current_column_options.memtable_prefix_bloom_size_ratio = kMemtableFilterSizeRatio;
  // The kHistory column needs no Bloom filter. Its files rarely overlap, and lookups are only for
  // existing keys.
  rocksdb::BlockBasedTableOptions table_without_filter = table;
  table_without_filter.filter_policy = nullptr;
  rocksdb::ColumnFamilyOptions history_column_options =
      ColumnOptions(options, table_without_filter, memtable_factory);
  return {{rocksdb::kDefaultColumnFamilyName, common_options},
          {"current", current_column_options},
          {"history", history_column_options}};
}

}  // namespace synod::storage
