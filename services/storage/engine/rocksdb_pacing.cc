#include "services/storage/engine/rocksdb_pacing.h"

#include <rocksdb/db.h>
#include <rocksdb/listener.h>
#include <rocksdb/rate_limiter.h>
#include <rocksdb/sst_file_manager.h>

#include <algorithm>
#include <map>
#include <string>
#include <vector>

#include "common/base/clock.h"
#include "services/storage/engine/btree_memtable.h"
#include "services/storage/engine/rocksdb_options.h"

namespace synod::storage {
namespace {

// A flush finishes when the next memtables are about half full.
constexpr double kFlushRateMultiplier = 2;
// This limit covers both reads and writes. The rate that compaction needs depends on the size of
// the store and on the keys, so it starts low and doubles with each level-0 file above the
// compaction trigger.
constexpr double kCompactionRateMultiplier = 2;
constexpr int kMaxCompactionRateDoublings = 20;
// The weight of a log byte relative to a memtable byte is the ratio of the memtable size to the
// flush threshold in disk_budget.h. The log then grows by at most about one threshold during a
// flush.
constexpr uint64_t kLogBytesDivisor = 8;
// If a memtable fills faster than this, a paced flush has too little time left for its syncs.
constexpr double kMinMemtableFillSeconds = 1;
// RocksDB calls the limiter when it writes its buffer, so this bounds the CPU time between pauses.
constexpr size_t kFileBufferBytes = 32 << 10;
// Discarding an overwritten entry takes about as much CPU time as flushing this many bytes. An
// entry in an SST file is larger than this, so discarding an entry is always faster than keeping
// it.
constexpr uint64_t kOverwrittenEntryCostBytes = 8;
// Deleting all inputs of a compaction together can block the disk for over 100 ms.
constexpr int64_t kDeletedBytesPerSecond = 32 << 20;
constexpr uint64_t kDeletionStepBytes = 1 << 20;
// Limit on the full-sized SST files that await deletion. It covers one level-0 compaction.
constexpr uint64_t kMaxTrashFiles = 8;

}  // namespace

class RocksdbPacing::RateLimiter final : public rocksdb::RateLimiter {
 public:
  explicit RateLimiter(RocksdbPacing* pacing)
      : rocksdb::RateLimiter(Mode::kAllIo), pacing_(*pacing) {}

  // Flushes use IO_HIGH and compactions use IO_LOW. Jobs that start during a write stall use
  // IO_USER, and their I/O is not limited. Such a flush is still charged for overwritten entries.
  using rocksdb::RateLimiter::Request;
  void Request(int64_t bytes, rocksdb::Env::IOPriority priority, rocksdb::Statistics*) override {
    if (priority == rocksdb::Env::IO_HIGH) {
      pacing_.ThrottleFlush(static_cast<uint64_t>(bytes));
    } else if (priority == rocksdb::Env::IO_LOW) {
      pacing_.compactions_.Throttle(static_cast<uint64_t>(bytes) / pacing_.compaction_speedup());
    }
  }
  int64_t GetSingleBurstBytes() const override { return kFileBufferBytes; }

  // There is no fixed rate and there are no statistics. RocksDB treats a rate of 0 as unknown.
  void SetBytesPerSecond(int64_t) override {}
  int64_t GetBytesPerSecond() const override { return 0; }
  int64_t GetTotalBytesThrough(rocksdb::Env::IOPriority) const override { return 0; }
  int64_t GetTotalRequests(rocksdb::Env::IOPriority) const override { return 0; }

 private:
  RocksdbPacing& pacing_;
};

class RocksdbPacing::Listener final : public rocksdb::EventListener {
 public:
  explicit Listener(RocksdbPacing* pacing) : pacing_(*pacing) {}

  void OnFlushBegin(rocksdb::DB*, const rocksdb::FlushJobInfo&) override {
    pacing_.flush_thread_ = std::this_thread::get_id();
  }
  void OnFlushCompleted(rocksdb::DB* db, const rocksdb::FlushJobInfo&) override {
    UpdateSpeedup(*db);
    UpdateTrashLimit();
  }
  void OnCompactionBegin(rocksdb::DB* db, const rocksdb::CompactionJobInfo&) override {
    UpdateSpeedup(*db);
  }
  void OnCompactionCompleted(rocksdb::DB*, const rocksdb::CompactionJobInfo&) override {
    UpdateTrashLimit();
  }

 private:
  void UpdateTrashLimit() {
    // RocksDB accepts the limit only as a fraction of the total size.
    rocksdb::SstFileManager& manager = *pacing_.file_manager_;
    manager.SetMaxTrashDBRatio(static_cast<double>(pacing_.max_trash_bytes_) /
                               static_cast<double>(manager.GetTotalSize() + 1));
  }

  // RocksDB compacts the level that exceeds its target the most, so a backlog in any level
  // eventually increases the number of level-0 files.
  void UpdateSpeedup(rocksdb::DB& db) {
    std::vector<rocksdb::LiveFileMetaData> files;
    db.GetLiveFilesMetaData(&files);
    std::map<std::string, int> level0_counts;
    int max_count = 0;
    for (const rocksdb::LiveFileMetaData& file : files) {
      if (file.level != 0) continue;
      max_count = std::max(max_count, ++level0_counts[file.column_family_name]);
    }
    const int excess = max_count - kLevel0CompactionTrigger;
    pacing_.compaction_speedup_ = uint64_t{1} << std::clamp(excess, 0, kMaxCompactionRateDoublings);
  }

  RocksdbPacing& pacing_;
};

RocksdbPacing::RocksdbPacing(rocksdb::Env* env, uint64_t write_buffer_bytes)
    : max_trash_bytes_(kMaxTrashFiles * write_buffer_bytes),
      file_manager_(rocksdb::NewSstFileManager(env, /*info_log=*/nullptr, /*trash_dir=*/"",
                                               kDeletedBytesPerSecond,
                                               /*delete_existing_trash=*/false, /*status=*/nullptr,
                                               /*max_trash_db_ratio=*/0, kDeletionStepBytes)),
      flushes_({.rate_multiplier = kFlushRateMultiplier,
                .max_foreground_bytes_per_second =
                    static_cast<double>(write_buffer_bytes) / kMinMemtableFillSeconds}),
      compactions_({.rate_multiplier = kCompactionRateMultiplier}) {}

void RocksdbPacing::Install(rocksdb::DBOptions& options) {
  options.rate_limiter = std::make_shared<RateLimiter>(this);
  options.listeners.push_back(std::make_shared<Listener>(this));
  options.sst_file_manager = file_manager_;
  options.writable_file_max_buffer_size = kFileBufferBytes;
}

std::shared_ptr<rocksdb::MemTableRepFactory> RocksdbPacing::NewMemtableFactory() {
  return NewBtreeMemtableFactory([this](uint64_t count) {
    if (std::this_thread::get_id() != flush_thread_) return;  // Reads must not be delayed.
    ThrottleFlush(count * kOverwrittenEntryCostBytes);
  });
}

void RocksdbPacing::ThrottleFlush(uint64_t bytes) {
  charged_flush_bytes_ += bytes;
  // Compaction yields its share to the flush, which keeps their combined load even.
  compactions_.Charge(bytes / compaction_speedup(), SystemClock().Monotonic());
  flushes_.Throttle(bytes);
}

absl::Status RocksdbPacing::RunUnlimited(absl::FunctionRef<absl::Status()> work) {
  const Pacer::Bypass flush_bypass(&flushes_);
  const Pacer::Bypass compaction_bypass(&compactions_);
  absl::MutexLock lock(&unlimited_mutex_);
  file_manager_->SetDeleteRateBytesPerSecond(0);
  absl::Status status = work();
  file_manager_->SetDeleteRateBytesPerSecond(kDeletedBytesPerSecond);
  return status;
}

void RocksdbPacing::OnWrite(uint64_t bytes) {
  flushes_.OnForegroundWrite(bytes);
  compactions_.OnForegroundWrite(bytes);
}

void RocksdbPacing::OnLogApplied(uint64_t bytes) {
  flushes_.OnForegroundWrite(bytes / kLogBytesDivisor);
}

}  // namespace synod::storage
