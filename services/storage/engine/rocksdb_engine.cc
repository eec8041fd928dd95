#include "services/storage/engine/rocksdb_engine.h"

#include <rocksdb/convenience.h>
#include <rocksdb/db.h>
#include <rocksdb/utilities/checkpoint.h>
#include <rocksdb/write_batch.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <system_error>
#include <utility>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "services/storage/engine/rocksdb_options.h"
#include "services/storage/engine/rocksdb_status.h"

namespace synod::storage {
namespace {

using ColumnHandles = std::array<rocksdb::ColumnFamilyHandle*, kNumColumns>;

constexpr size_t kMaxBatchReserveBytes = 2 << 20;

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
  rocksdb::Status status_;
};

class RocksdbIterator final : public EngineIterator {
 public:
  RocksdbIterator(rocksdb::DB* db, rocksdb::ColumnFamilyHandle* column,
                  rocksdb::ReadOptions options, absl::string_view lower, absl::string_view upper)
      : lower_(lower), upper_(upper), lower_slice_(lower_), upper_slice_(upper_) {
    if (!lower_.empty()) options.iterate_lower_bound = &lower_slice_;
    if (!upper_.empty()) options.iterate_upper_bound = &upper_slice_;
    it_.reset(db->NewIterator(options, column));
  }
  RocksdbIterator(const RocksdbIterator&) = delete;
  RocksdbIterator& operator=(const RocksdbIterator&) = delete;

  void SeekToFirst() override { it_->SeekToFirst(); }
  void SeekToLast() override { it_->SeekToLast(); }
  bool Valid() const override { return it_->Valid(); }
  void Next() override { it_->Next(); }
  absl::string_view key() const override { return ToView(it_->key()); }
  absl::string_view value() const override { return ToView(it_->value()); }
  absl::Status status() const override { return FromRocksdbRead(it_->status(), "scan"); }

 private:
  // RocksDB keeps pointers to the slices for the lifetime of the iterator.
  const std::string lower_;
  const std::string upper_;
  const rocksdb::Slice lower_slice_;
  const rocksdb::Slice upper_slice_;
  std::unique_ptr<rocksdb::Iterator> it_;
};

// Reads the latest state, a snapshot or the on-disk state, depending on `options`.
class RocksdbReader : public EngineReader {
 public:
  RocksdbReader(rocksdb::DB* db, const ColumnHandles& handles, const rocksdb::ReadOptions& options)
      : db_(db), handles_(handles), options_(options) {}

  absl::StatusOr<bool> Get(Column column, absl::string_view key,
                           std::string* value) const override {
    const rocksdb::Status status = db_->Get(options_, HandleOf(column), ToSlice(key), value);
    if (status.IsNotFound()) return false;
    if (!status.ok()) return FromRocksdbRead(status, "read");
    return true;
  }
  std::unique_ptr<EngineIterator> NewIterator(Column column, absl::string_view lower,
                                              absl::string_view upper) const override {
    return std::make_unique<RocksdbIterator>(db_, HandleOf(column), options_, lower, upper);
  }

 protected:
  rocksdb::ColumnFamilyHandle* HandleOf(Column column) const {
    return handles_[static_cast<size_t>(column)];
  }

  rocksdb::DB* const db_;
  const ColumnHandles handles_;
  const rocksdb::ReadOptions options_;
};

class RocksdbSnapshot final : public RocksdbReader {
 public:
  RocksdbSnapshot(rocksdb::DB* db, const ColumnHandles& handles)
      : RocksdbReader(db, handles, OptionsFor(db->GetSnapshot())) {}
  ~RocksdbSnapshot() override { db_->ReleaseSnapshot(options_.snapshot); }
  RocksdbSnapshot(const RocksdbSnapshot&) = delete;
  RocksdbSnapshot& operator=(const RocksdbSnapshot&) = delete;

 private:
  static rocksdb::ReadOptions OptionsFor(const rocksdb::Snapshot* snapshot) {
    rocksdb::ReadOptions options;
    options.snapshot = snapshot;
    return options;
  }
};

class RocksdbEngine final : public Engine {
 public:
  RocksdbEngine(std::unique_ptr<rocksdb::DB> db, const ColumnHandles& handles)
      : db_(std::move(db)), handles_(handles), latest_reader_(db_.get(), handles, {}) {}

  ~RocksdbEngine() override {
    for (rocksdb::ColumnFamilyHandle* handle : handles_) db_->DestroyColumnFamilyHandle(handle);
  }
  RocksdbEngine(const RocksdbEngine&) = delete;
  RocksdbEngine& operator=(const RocksdbEngine&) = delete;

  absl::StatusOr<bool> Get(Column column, absl::string_view key,
                           std::string* value) const override {
    return latest_reader_.Get(column, key, value);
  }
  std::unique_ptr<EngineIterator> NewIterator(Column column, absl::string_view lower,
                                              absl::string_view upper) const override {
    return latest_reader_.NewIterator(column, lower, upper);
  }
  std::unique_ptr<EngineBatch> NewBatch() override {
    return std::make_unique<RocksdbBatch>(handles_, last_batch_bytes_ + last_batch_bytes_ / 4);
  }

  absl::Status Write(EngineBatch& batch) override {
    auto& rocksdb_batch = static_cast<RocksdbBatch&>(batch);
    if (!rocksdb_batch.status().ok()) return FromRocksdb(rocksdb_batch.status(), "batch");
    last_batch_bytes_ = std::min(rocksdb_batch.batch().GetDataSize(), kMaxBatchReserveBytes);
    rocksdb::WriteOptions options;
    options.disableWAL = true;
    return FromRocksdb(db_->Write(options, &rocksdb_batch.batch()), "write");
  }

  std::shared_ptr<const EngineReader> Snapshot() override {
    return std::make_shared<RocksdbSnapshot>(db_.get(), handles_);
  }

  absl::Status Flush() override {
    const std::vector<rocksdb::ColumnFamilyHandle*> columns(handles_.begin(), handles_.end());
    return FromRocksdb(db_->Flush(rocksdb::FlushOptions(), columns), "flush");
  }

  // Because the write-ahead log is disabled, kPersistedTier makes the read skip the memtables.
  absl::StatusOr<bool> GetDurableMeta(absl::string_view key, std::string* value) override {
    rocksdb::ReadOptions options;
    options.read_tier = rocksdb::kPersistedTier;
    return RocksdbReader(db_.get(), handles_, options).Get(Column::kMeta, key, value);
  }

  absl::Status DropRange(Column column, absl::string_view lower, absl::string_view upper) override {
    if (!upper.empty() && lower >= upper) return absl::OkStatus();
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
    if (absl::Status status = Flush(); !status.ok()) return status;
    rocksdb::CompactRangeOptions options;
    options.exclusive_manual_compaction = false;
    options.bottommost_level_compaction = rocksdb::BottommostLevelCompaction::kForceOptimized;
    options.canceled = cancel;
    for (rocksdb::ColumnFamilyHandle* column : handles_) {
      const rocksdb::Status status = db_->CompactRange(options, column, nullptr, nullptr);
      if (status.IsManualCompactionPaused()) {
        return absl::CancelledError("engine: defragmentation was canceled");
      }
      if (!status.ok()) return FromRocksdb(status, "defragmentation");
    }
    return absl::OkStatus();
  }

  absl::Status Checkpoint(const std::string& dir) override {
    if (std::error_code error; std::filesystem::exists(dir, error)) {
      return absl::AlreadyExistsError(absl::StrCat("engine: checkpoint: ", dir, " exists"));
    }
    rocksdb::Checkpoint* raw_checkpoint = nullptr;
    rocksdb::Status status = rocksdb::Checkpoint::Create(db_.get(), &raw_checkpoint);
    const std::unique_ptr<rocksdb::Checkpoint> checkpoint(raw_checkpoint);
    if (status.ok()) status = checkpoint->CreateCheckpoint(dir);
    return FromRocksdb(status, absl::StrCat("checkpoint ", dir));
  }

  uint64_t SizeBytes() const override {
    return SumIntProperty(rocksdb::DB::Properties::kTotalSstFilesSize) +
           SumIntProperty(rocksdb::DB::Properties::kSizeAllMemTables);
  }
  uint64_t SizeInUseBytes() const override {
    return SumIntProperty(rocksdb::DB::Properties::kEstimateLiveDataSize) +
           SumIntProperty(rocksdb::DB::Properties::kCurSizeAllMemTables);
  }

 private:
  uint64_t SumIntProperty(const std::string& name) const {
    uint64_t sum = 0;
    return db_->GetAggregatedIntProperty(name, &sum) ? sum : 0;
  }

  const std::unique_ptr<rocksdb::DB> db_;
  const ColumnHandles handles_;
  const RocksdbReader latest_reader_;
  size_t last_batch_bytes_ = 0;  // Used to reserve memory for the next batch.
};

absl::Status OpenError(const rocksdb::Status& status, const std::string& dir) {
  const std::string text = status.ToString();
  // Check whether the directory is locked. The first message below comes from the OS when another
  // process holds the lock. The second comes from RocksDB when this process holds it.
  if (status.IsIOError() && (absl::StrContains(text, "Resource temporarily unavailable") ||
                             absl::StrContains(text, "lock hold by current process"))) {
    return absl::FailedPreconditionError(absl::StrCat(
        "engine: ", dir, " is already open; stop the process that is using it or choose ",
        "another data directory (", text, ")"));
  }
  if (status.IsInvalidArgument()) {
    return absl::FailedPreconditionError(absl::StrCat(
        "engine: ", dir, " has an unsupported layout; use the Synod version that created it (",
        text, ")"));
  }
  return FromRocksdb(status, absl::StrCat("open ", dir));
}

// Like DB::VerifyChecksum(), but can be canceled.
absl::Status VerifyChecksums(rocksdb::DB* db, const ColumnHandles& handles,
                             const RocksdbEngineOptions& options) {
  // Prevent compactions from deleting SST files before they have been read.
  rocksdb::Status status = db->DisableFileDeletions();
  std::vector<rocksdb::LiveFileMetaData> tables;
  db->GetLiveFilesMetaData(&tables);
  bool canceled = false;
  for (const rocksdb::LiveFileMetaData& table : tables) {
    canceled = options.is_cancelled();
    if (canceled || !status.ok()) break;
    const auto column = std::find_if(handles.begin(), handles.end(),
                                     [&](const rocksdb::ColumnFamilyHandle* handle) {
                                       return handle->GetName() == table.column_family_name;
                                     });
    status = rocksdb::VerifySstFileChecksum(db->GetOptions(*column), rocksdb::EnvOptions(),
                                            absl::StrCat(table.db_path, table.name));
  }
  const bool force = false;
  if (const auto enable_status = db->EnableFileDeletions(force); status.ok())
    status = enable_status;
  const std::string operation = absl::StrCat("verify ", options.dir);
  if (canceled) return absl::CancelledError(absl::StrCat("engine: ", operation, ": canceled"));
  return FromRocksdbRead(status, operation);
}

}  // namespace

absl::StatusOr<std::unique_ptr<Engine>> OpenRocksdbEngine(const RocksdbEngineOptions& options) {
  std::error_code error;
  std::filesystem::create_directories(options.dir, error);
  if (error) {
    return absl::ErrnoToStatus(error.value(),
                               absl::StrCat("engine: create directory ", options.dir));
  }
  std::vector<rocksdb::ColumnFamilyHandle*> column_handles;
  rocksdb::DB* db = nullptr;
  const rocksdb::Status status = rocksdb::DB::Open(
      DatabaseOptions(options), options.dir, ColumnDescriptors(options), &column_handles, &db);
  if (!status.ok()) return OpenError(status, options.dir);
  ColumnHandles handles;
  std::copy(column_handles.begin(), column_handles.end(), handles.begin());
  auto engine = std::make_unique<RocksdbEngine>(std::unique_ptr<rocksdb::DB>(db), handles);
  if (options.verify_checksums) {
    if (absl::Status verify_status = VerifyChecksums(db, handles, options); !verify_status.ok())
      return verify_status;
  }
  return engine;
}

}  // namespace synod::storage
