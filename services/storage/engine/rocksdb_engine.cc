#include "services/storage/engine/rocksdb_engine.h"

#include <rocksdb/compaction_filter.h>
#include <rocksdb/convenience.h>
#include <rocksdb/db.h>
#include <rocksdb/perf_context.h>
#include <rocksdb/utilities/checkpoint.h>
#include <rocksdb/write_batch.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <optional>
#include <system_error>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/synchronization/mutex.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "common/thread/thread.h"
#include "services/storage/engine/btree_memtable.h"
#include "services/storage/engine/range_compactor.h"
#include "services/storage/engine/rocksdb_compat.h"
#include "services/storage/engine/rocksdb_file_system.h"
#include "services/storage/engine/rocksdb_manifest.h"
#include "services/storage/engine/rocksdb_options.h"
#include "services/storage/engine/rocksdb_pacing.h"
#include "services/storage/engine/rocksdb_status.h"
#include "services/storage/engine/shared_files.h"
#include "services/storage/engine/shortage_waiter.h"
#include "services/storage/engine/table_parity.h"
#include "services/storage/engine/value_log_manifest.h"
#include "services/storage/engine/value_log_worker.h"
#include "services/storage/media.h"

namespace synod::storage {
namespace {

using ColumnHandles = std::array<rocksdb::ColumnFamilyHandle*, kNumColumns>;

constexpr size_t kMaxBatchReserveBytes = 2 << 20;
// A shorter run of tombstones is not worth a compaction, because skipping it takes less time than
// the rest of a request.
constexpr uint64_t kMinReportedTombstones = 128;

rocksdb::Slice ToSlice(absl::string_view bytes) {
  return {bytes.data(), bytes.size()};
}

absl::string_view ToView(const rocksdb::Slice& slice) {
  return {slice.data(), slice.size()};
}

class RocksdbBatch final : public EngineBatch {
 public:
  RocksdbBatch(const ColumnHandles& handles, size_t expected_bytes)
      : handles_(handles), batch_(expected_bytes) {}

  void Put(Column column, absl::string_view key, absl::string_view value) override {
    UpdateStatus(batch_.Put(HandleOf(column), ToSlice(key), ToSlice(value)));
  }
  void Delete(Column column, absl::string_view key) override {
    UpdateStatus(batch_.Delete(HandleOf(column), ToSlice(key)));
  }
  void AppendValues(absl::string_view records) override { values_.appended_records = records; }
  void DeleteValueFile(uint64_t file) override { values_.deleted_files.push_back(file); }

  const ValueLogChanges& values() const { return values_; }
  rocksdb::WriteBatch& batch() { return batch_; }
  // Returns the first error from Put() or Delete(). These methods fail if a key or value exceeds 4
  // GiB.
  const rocksdb::Status& status() const { return status_; }

 private:
  rocksdb::ColumnFamilyHandle* HandleOf(Column column) const {
    return handles_[static_cast<size_t>(column)];
  }
  void UpdateStatus(rocksdb::Status status) {
    if (status_.ok()) status_ = std::move(status);
  }

  const ColumnHandles& handles_;
  rocksdb::WriteBatch batch_;
  ValueLogChanges values_;
  rocksdb::Status status_;
};

class RocksdbIterator final : public EngineIterator {
 public:
  RocksdbIterator(rocksdb::DB* db, RangeCompactor* compactor, Column column,
                  rocksdb::ColumnFamilyHandle* handle, rocksdb::ReadOptions options,
                  absl::string_view lower, absl::string_view upper)
      : compactor_(*compactor),
        column_(column),
        lower_(lower),
        upper_(upper),
        lower_slice_(lower_),
        upper_slice_(upper_) {
    rocksdb::SetPerfLevel(rocksdb::PerfLevel::kEnableCount);
    if (!lower_.empty()) options.iterate_lower_bound = &lower_slice_;
    if (!upper_.empty()) options.iterate_upper_bound = &upper_slice_;
    options.fill_cache = !UncachedReads::is_enabled();
    it_ = NewSkippingIterator(*db, options, handle);
  }
  RocksdbIterator(const RocksdbIterator&) = delete;
  RocksdbIterator& operator=(const RocksdbIterator&) = delete;

  void SeekToFirst() override { Advance(&rocksdb::Iterator::SeekToFirst); }
  void SeekToLast() override { it_->SeekToLast(); }
  bool Valid() const override { return it_->Valid(); }
  void Next() override { Advance(&rocksdb::Iterator::Next); }
  absl::string_view key() const override { return ToView(it_->key()); }
  absl::string_view value() const override { return ToView(it_->value()); }
  absl::Status status() const override { return FromRocksdbRead(it_->status(), "scan"); }

 private:
  void Advance(auto move) {
    const uint64_t skipped_before = skipped_tombstones_;
    (*it_.*move)();
    const uint64_t skipped = skipped_tombstones_ - skipped_before;
    if (skipped < kMinReportedTombstones) return;
    compactor_.OnSkipped({column_, lower_, Valid() ? std::string(key()) : upper_}, skipped);
  }

  RangeCompactor& compactor_;
  const Column column_;
  // RocksDB keeps pointers to the slices for the lifetime of the iterator.
  const std::string lower_;
  const std::string upper_;
  const rocksdb::Slice lower_slice_;
  const rocksdb::Slice upper_slice_;
  std::unique_ptr<rocksdb::Iterator> it_;
  // A counter of this thread.
  const uint64_t& skipped_tombstones_ = rocksdb::get_perf_context()->internal_delete_skipped_count;
};

// Reads the columns in the latest state, a snapshot or the on-disk state, depending on `options`.
struct ColumnReader {
  absl::StatusOr<bool> Get(Column column, absl::string_view key, std::string* value) const {
    const rocksdb::Status status = db->Get(options, HandleOf(column), ToSlice(key), value);
    if (status.IsNotFound()) return false;
    if (!status.ok()) return FromRocksdbRead(status, "read");
    return true;
  }
  std::unique_ptr<EngineIterator> NewIterator(Column column, absl::string_view lower,
                                              absl::string_view upper) const {
    return std::make_unique<RocksdbIterator>(db, compactor, column, HandleOf(column), options,
                                             lower, upper);
  }
  rocksdb::ColumnFamilyHandle* HandleOf(Column column) const {
    return handles[static_cast<size_t>(column)];
  }

  rocksdb::DB* db;
  ColumnHandles handles;
  RangeCompactor* compactor;
  rocksdb::ReadOptions options{};
};

class RocksdbSnapshot final : public EngineReader {
 public:
  RocksdbSnapshot(const ColumnReader& latest, std::shared_ptr<const ValueFiles> value_files)
      : columns_(latest), value_files_(std::move(value_files)) {
    columns_.options.snapshot = columns_.db->GetSnapshot();
  }
  ~RocksdbSnapshot() override { columns_.db->ReleaseSnapshot(columns_.options.snapshot); }
  RocksdbSnapshot(const RocksdbSnapshot&) = delete;
  RocksdbSnapshot& operator=(const RocksdbSnapshot&) = delete;

  absl::StatusOr<bool> Get(Column column, absl::string_view key,
                           std::string* value) const override {
    return columns_.Get(column, key, value);
  }
  std::unique_ptr<EngineIterator> NewIterator(Column column, absl::string_view lower,
                                              absl::string_view upper) const override {
    return columns_.NewIterator(column, lower, upper);
  }
  absl::StatusOr<std::string> ReadValues(ValueExtent extent) const override {
    return ReadValueExtent(*value_files_, extent);
  }
  bool PrefetchValues(ValueExtent extent) const override {
    return PrefetchValueExtent(*value_files_, extent);
  }
  absl::Status RewriteValue(ValueExtent address, absl::string_view value) const override {
    return RewriteValueRecord(*value_files_, address, value);
  }

 private:
  ColumnReader columns_;
  const std::shared_ptr<const ValueFiles> value_files_;
};

// Makes the compactions of one column discard the keys that DropRange() had to leave behind.
class DroppedRange final : public rocksdb::CompactionFilterFactory {
 public:
  void Set(absl::string_view lower, absl::string_view upper) {
    absl::MutexLock lock(&mutex_);
    bounds_ = {std::string(lower), std::string(upper)};
  }

  const char* Name() const override { return "DroppedRange"; }
  std::unique_ptr<rocksdb::CompactionFilter> CreateCompactionFilter(
      const rocksdb::CompactionFilter::Context&) override {
    absl::MutexLock lock(&mutex_);
    return bounds_ ? std::make_unique<KeyFilter>(*bounds_) : nullptr;
  }

 private:
  struct Bounds {
    std::string lower;
    std::string upper;
  };
  struct KeyFilter final : rocksdb::CompactionFilter {
    explicit KeyFilter(Bounds dropped) : bounds(std::move(dropped)) {}
    const char* Name() const override { return "DroppedRange"; }
    bool Filter(int, const rocksdb::Slice& key, const rocksdb::Slice&, std::string*,
                bool*) const override {
      return ToView(key) >= bounds.lower && (bounds.upper.empty() || ToView(key) < bounds.upper);
    }
    const Bounds bounds;
  };

  absl::Mutex mutex_;
  std::optional<Bounds> bounds_ ABSL_GUARDED_BY(mutex_);
};

// The objects that must outlive the database.
struct DatabaseDeps {
  explicit DatabaseDeps(const RocksdbEngineOptions& options)
      : value_log(ValueLogOptions(options)),
        waiter(options.keep_waiting, options.logger),
        file_system(std::make_shared<EngineFileSystem>(options.dir, options.table_env, &value_log,
                                                       &waiter)),
        parity(std::make_shared<ParityFileSystem>(file_system, Env::Posix(), options.logger)),
        env(rocksdb::NewCompositeEnv(parity)),
        pacing(env.get(), options.write_buffer_bytes) {}

  ValueLog value_log;
  ShortageWaiter waiter;
  const std::shared_ptr<EngineFileSystem> file_system;
  const std::shared_ptr<ParityFileSystem> parity;
  const std::unique_ptr<rocksdb::Env> env;
  bool has_restored_current = false;
  RocksdbPacing pacing;
  std::array<std::shared_ptr<DroppedRange>, kNumColumns> dropped_ranges;
};

class RocksdbEngine final : public Engine {
 public:
  RocksdbEngine(std::unique_ptr<DatabaseDeps> deps, std::unique_ptr<rocksdb::DB> db,
                const ColumnHandles& handles)
      : deps_(std::move(deps)), db_(std::move(db)), handles_(handles) {}

  ~RocksdbEngine() override {
    deps_->waiter.set_enabled(false);
    compactor_.Stop();
    value_log_worker_.reset();
    for (rocksdb::ColumnFamilyHandle* handle : handles_) db_->DestroyColumnFamilyHandle(handle);
  }
  RocksdbEngine(const RocksdbEngine&) = delete;
  RocksdbEngine& operator=(const RocksdbEngine&) = delete;

  // Must be called after the value log has been recovered, and before the first write.
  void Start(uint64_t max_preload_bytes) {
    deps_->waiter.set_enabled(true);
    value_log_worker_.emplace(&value_log_, [this] { return FlushGradually(); }, max_preload_bytes);
  }

  absl::StatusOr<bool> Get(Column column, absl::string_view key,
                           std::string* value) const override {
    return latest_reader_.Get(column, key, value);
  }
  std::unique_ptr<EngineIterator> NewIterator(Column column, absl::string_view lower,
                                              absl::string_view upper) const override {
    return latest_reader_.NewIterator(column, lower, upper);
  }
  absl::StatusOr<std::string> ReadValues(ValueExtent extent) const override {
    return ReadValueExtent(*value_log_.files(), extent);
  }
  absl::Status RewriteValue(ValueExtent address, absl::string_view value) const override {
    return RewriteValueRecord(*value_log_.files(), address, value);
  }
  std::unique_ptr<EngineBatch> NewBatch() override {
    return std::make_unique<RocksdbBatch>(handles_, last_batch_bytes_ + last_batch_bytes_ / 4);
  }

  absl::Status Write(EngineBatch& batch) override {
    auto& rocksdb_batch = static_cast<RocksdbBatch&>(batch);
    if (!rocksdb_batch.status().ok()) return FromRocksdb(rocksdb_batch.status(), "batch");
    last_batch_bytes_ = std::min(rocksdb_batch.batch().GetDataSize(), kMaxBatchReserveBytes);
    const ValueLogChanges& values = rocksdb_batch.values();
    const ValueExtent old_tail = value_log_.tail();
    RETURN_IF_ERROR(deps_->waiter.Await(value_log_.Append(values.appended_records),
                                        [this] { return value_log_.WriteBlocks(); }));
    rocksdb::WriteOptions options;
    options.disableWAL = true;
    rocksdb::Status status = UpdateValueLogManifest(old_tail, values, rocksdb_batch.batch());
    if (status.ok()) status = db_->Write(options, &rocksdb_batch.batch());
    if (!status.ok()) return FromRocksdb(status, "write");
    deps_->pacing.OnWrite(rocksdb_batch.batch().GetDataSize());
    for (const uint64_t file : values.deleted_files) value_log_.Retire(file);
    const bool has_filled_block =
        value_log_.tail().size / ValueFile::kBlockBytes > old_tail.size / ValueFile::kBlockBytes;
    if (has_filled_block) value_log_worker_->OnBlockFilled();
    if (!values.deleted_files.empty()) value_log_worker_->OnFileRetired();
    return absl::OkStatus();
  }

  ValueExtent value_log_tail() const override { return value_log_.tail(); }
  void SealValueLogTail() override { value_log_.Seal(); }
  std::vector<ValueExtent> ListValueFiles() const override {
    const std::shared_ptr<const ValueFiles> files = value_log_.files();
    std::vector<ValueExtent> extents;
    for (const auto& [number, file] : *files) extents.push_back(file->extent());
    return extents;
  }

  // Write() adds a file before the columns refer to it, and retires a file afterward. The set of
  // files that is current when the columns are captured therefore has every file that they need.
  std::shared_ptr<const EngineReader> Snapshot() override {
    while (true) {
      const std::shared_ptr<const ValueFiles> files = value_log_.files();
      auto snapshot = std::make_shared<RocksdbSnapshot>(latest_reader_, files);
      if (files == value_log_.files()) return snapshot;
    }
  }

  absl::Status Flush() override {
    const Pacer::Bypass bypass = deps_->pacing.BypassFlushLimit();
    return FlushGradually();
  }
  absl::Status FlushGradually() override {
    absl::MutexLock lock(&flush_mutex_);
    const std::vector<rocksdb::ColumnFamilyHandle*> columns(handles_.begin(), handles_.end());
    return FromRocksdb(db_->Flush(rocksdb::FlushOptions(), columns), "flush");
  }
  void OnLogApplied(uint64_t bytes) override { deps_->pacing.OnLogApplied(bytes); }

  // Because the write-ahead log is disabled, kPersistedTier makes the read skip the memtables.
  absl::StatusOr<bool> GetDurableMeta(absl::string_view key, std::string* value) override {
    rocksdb::ReadOptions options;
    options.read_tier = rocksdb::kPersistedTier;
    return ColumnReader{db_.get(), handles_, &compactor_, options}.Get(Column::kMeta, key, value);
  }

  absl::Status DropRange(Column column, absl::string_view lower, absl::string_view upper) override {
    if (!upper.empty() && lower >= upper) return absl::OkStatus();
    deps_->dropped_ranges[static_cast<size_t>(column)]->Set(lower, upper);
    const rocksdb::Slice begin = ToSlice(lower);
    const rocksdb::Slice end = ToSlice(upper);
    const rocksdb::RangePtr range(&begin, upper.empty() ? nullptr : &end);
    const bool include_end = false;
    return FromRocksdb(
        rocksdb::DeleteFilesInRanges(db_.get(), handles_[static_cast<size_t>(column)], &range, 1,
                                     include_end),
        "drop range");
  }

  absl::Status Defragment(std::atomic<bool>* cancel) override {
    return deps_->pacing.RunUnlimited([&] { return ReclaimSpace(cancel); });
  }

  void OnColumnShrunk(Column column) override {
    compactor_.OnSkipped({column}, RangeCompactor::kTriggerEntries);
  }

  std::vector<std::string> ListTables() const override {
    std::vector<std::string> names;
    for (const rocksdb::LiveFileMetaData& table : LiveTables()) names.push_back(table.name);
    return names;
  }

  absl::StatusOr<uint64_t> VerifyTable(const std::string& name) const override {
    const std::vector<rocksdb::LiveFileMetaData> tables = LiveTables();
    const auto table = std::ranges::find(tables, name, &rocksdb::LiveFileMetaData::name);
    if (table == tables.end()) return 0;
    const auto column = std::ranges::find(handles_, table->column_family_name,
                                          &rocksdb::ColumnFamilyHandle::GetName);
    const absl::Status status = VerifyTableFile(table->db_path + name, db_->GetOptions(*column));
    if (status.ok()) return table->size;
    // Ignore the error if the table is no longer live. A compaction may have truncated or deleted
    // the file in the meantime.
    if (std::ranges::count(ListTables(), name) == 0) return 0;
    if (std::error_code error; !std::filesystem::exists(table->db_path + name, error) && !error)
      return absl::DataLossError(absl::StrCat("engine: ", table->db_path, name, " is missing"));
    return status;
  }

  void CorrectTables() const override {
    for (const rocksdb::LiveFileMetaData& table : LiveTables()) {
      deps_->parity->Scan(table.db_path + table.name).IgnoreError();
    }
  }
  uint64_t corrected_pages() const override {
    return deps_->parity->corrected_pages() + (deps_->has_restored_current ? 1 : 0);
  }

  absl::Status VerifyMetadata() const override {
    ASSIGN_OR_RETURN(const RocksdbMetadata metadata, LiveMetadata());
    const absl::Status status = VerifyRocksdbMetadata(db_->GetName(), metadata);
    // RocksDB may have replaced a file in the meantime.
    ASSIGN_OR_RETURN(const RocksdbMetadata latest, LiveMetadata());
    return latest.names == metadata.names ? status : absl::OkStatus();
  }

  absl::Status Checkpoint(const std::string& dir) override {
    if (std::error_code error; std::filesystem::exists(dir, error)) {
      return absl::AlreadyExistsError(absl::StrCat("engine: checkpoint: ", dir, " exists"));
    }
    const Pacer::Bypass bypass = deps_->pacing.BypassFlushLimit();
    rocksdb::Checkpoint* raw_checkpoint = nullptr;
    rocksdb::Status status = rocksdb::Checkpoint::Create(db_.get(), &raw_checkpoint);
    const std::unique_ptr<rocksdb::Checkpoint> checkpoint(raw_checkpoint);
    if (status.ok()) status = checkpoint->CreateCheckpoint(dir);
    if (!status.ok()) return FromRocksdb(status, absl::StrCat("checkpoint ", dir));
    return CheckpointValueLog(value_log_, dir);
  }

  uint64_t SizeBytes() const override {
    return SumIntProperty(rocksdb::DB::Properties::kTotalSstFilesSize) +
           SumIntProperty(rocksdb::DB::Properties::kSizeAllMemTables) + ValueLogBytes();
  }
  uint64_t SizeInUseBytes() const override {
    return SumIntProperty(rocksdb::DB::Properties::kEstimateLiveDataSize) +
           SumIntProperty(rocksdb::DB::Properties::kCurSizeAllMemTables) + ValueLogBytes();
  }

 private:
  std::vector<rocksdb::LiveFileMetaData> LiveTables() const {
    std::vector<rocksdb::LiveFileMetaData> tables;
    db_->GetLiveFilesMetaData(&tables);
    return tables;
  }

  absl::Status VerifyTableFile(const std::string& path, const rocksdb::Options& options) const {
    ASSIGN_OR_RETURN(const std::string parity, deps_->parity->Scan(path));
    const EngineFileSystem& file_system = *deps_->file_system;
    const uint64_t earlier_errors = file_system.error_count();
    const rocksdb::Status status =
        rocksdb::VerifySstFileChecksum(options, rocksdb::EnvOptions(), path);
    if (status.ok()) deps_->parity->StoreParity(path, parity);
    // RocksDB ignores a failure to get the size of the file, and then finds the file too short.
    if (status.IsCorruption() && file_system.error_count() != earlier_errors)
      return file_system.last_error();
    return FromRocksdbRead(status, absl::StrCat("verify ", path));
  }

  absl::Status Compact(const RangeCompactor::Range& range, std::atomic<bool>* cancel) {
    RETURN_IF_ERROR(Flush());
    rocksdb::CompactRangeOptions options;
    options.exclusive_manual_compaction = false;
    options.bottommost_level_compaction = rocksdb::BottommostLevelCompaction::kForceOptimized;
    options.canceled = cancel;
    const rocksdb::Slice lower(range.lower);
    const rocksdb::Slice upper(range.upper);
    const rocksdb::Status status =
        db_->CompactRange(options, latest_reader_.HandleOf(range.column),
                          lower.empty() ? nullptr : &lower, upper.empty() ? nullptr : &upper);
    if (status.IsManualCompactionPaused()) {
      return absl::CancelledError("engine: defragmentation was canceled");
    }
    return FromRocksdb(status, "defragmentation");
  }

  absl::Status ReclaimSpace(std::atomic<bool>* cancel) {
    for (int column = 0; column < kNumColumns; ++column) {
      RETURN_IF_ERROR(Compact({static_cast<Column>(column)}, cancel));
    }
    absl::StatusOr<bool> has_removed = true;
    while (has_removed.value_or(false)) {
      has_removed = value_log_.RemoveRetiredFile([this] { return Flush(); });
    }
    return has_removed.status();
  }

  absl::StatusOr<RocksdbMetadata> LiveMetadata() const {
    RocksdbMetadata metadata;
    RETURN_IF_ERROR(FromRocksdb(
        db_->GetLiveFiles(metadata.names, &metadata.manifest_bytes, /*flush_memtable=*/false),
        "list files"));
    std::erase_if(metadata.names, [](const std::string& name) { return name.ends_with(".sst"); });
    return metadata;
  }

  uint64_t SumIntProperty(const std::string& name) const {
    uint64_t sum = 0;
    return db_->GetAggregatedIntProperty(name, &sum) ? sum : 0;
  }

  uint64_t ValueLogBytes() const {
    uint64_t sum = 0;
    for (const ValueExtent& file : ListValueFiles()) sum += file.size;
    return sum;
  }

  const std::unique_ptr<DatabaseDeps> deps_;
  ValueLog& value_log_ = deps_->value_log;
  const std::unique_ptr<rocksdb::DB> db_;
  const ColumnHandles handles_;
  // Errors are ignored here, because a persistent error also fails a later write or flush.
  RangeCompactor compactor_{[this](const RangeCompactor::Range& range, std::atomic<bool>* cancel) {
    deps_->pacing.RunUnlimited([&] { return Compact(range, cancel); }).IgnoreError();
  }};
  const ColumnReader latest_reader_{db_.get(), handles_, &compactor_};
  // Concurrent flushes could each seal a memtable, and two sealed memtables stop all writes.
  absl::Mutex flush_mutex_;
  std::optional<ValueLogWorker> value_log_worker_;
  size_t last_batch_bytes_ = 0;  // Used to reserve memory for the next batch.
};

absl::Status VerifyTables(const Engine& engine, const RocksdbEngineOptions& options) {
  for (const std::string& name : engine.ListTables()) {
    if (options.is_cancelled())
      return absl::CancelledError(absl::StrCat("engine: verify ", options.dir, ": canceled"));
    RETURN_IF_ERROR(engine.VerifyTable(name).status());
  }
  return absl::OkStatus();
}

absl::StatusOr<std::unique_ptr<Engine>> Open(const RocksdbEngineOptions& options) {
  RETURN_IF_ERROR(Env::Posix()->CreateDirs(options.dir));
  ASSIGN_OR_RETURN(const bool has_restored_current, RestoreRocksdbCurrent(options.dir));
  RETURN_IF_ERROR(CheckRocksdbManifest(options.dir));
  auto deps = std::make_unique<DatabaseDeps>(options);
  deps->has_restored_current = has_restored_current;
  ValueLog& value_log = deps->value_log;
  rocksdb::DBOptions database_options = DatabaseOptions(options, deps->env.get());
  deps->pacing.Install(database_options);
  auto columns = ColumnDescriptors(options, deps->pacing.NewMemtableFactory());
  for (size_t i = 0; i < columns.size(); ++i) {
    deps->dropped_ranges[i] = std::make_shared<DroppedRange>();
    columns[i].options.compaction_filter_factory = deps->dropped_ranges[i];
  }
  std::vector<rocksdb::ColumnFamilyHandle*> column_handles;
  std::unique_ptr<rocksdb::DB> owned_db;
  const rocksdb::Status status =
      options.is_read_only
          ? OpenDatabaseReadOnly(owned_db, database_options, options.dir, columns, &column_handles)
          : OpenDatabase(owned_db, database_options, options.dir, columns, &column_handles);
  if (!status.ok()) return FromRocksdbOpen(status, deps->file_system->last_error(), options.dir);
  deps->parity->RemoveOrphans(options.dir);
  ColumnHandles handles;
  std::copy(column_handles.begin(), column_handles.end(), handles.begin());
  rocksdb::DB* const db = owned_db.get();
  auto engine = std::make_unique<RocksdbEngine>(std::move(deps), std::move(owned_db), handles);
  RETURN_IF_ERROR(RecoverValueLog(*db, value_log));
  if (options.verify_checksums) RETURN_IF_ERROR(VerifyTables(*engine, options));
  engine->Start(options.max_preload_bytes);
  return engine;
}

}  // namespace

// RocksDB does not name all of its threads. They inherit the name of the one that opens it.
absl::StatusOr<std::unique_ptr<Engine>> OpenRocksdbEngine(const RocksdbEngineOptions& options) {
  absl::StatusOr<std::unique_ptr<Engine>> engine;
  StartThread("rocksdb", [&] { engine = Open(options); }).join();
  return engine;
}

}  // namespace synod::storage
