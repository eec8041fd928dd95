#include "services/storage/engine/rocksdb_pacing.h"

#include <gtest/gtest.h>
#include <rocksdb/db.h>
#include <rocksdb/sst_file_manager.h>

#include <memory>
#include <string>

#include "services/storage/engine/rocksdb_compat.h"
#include "services/storage/engine/rocksdb_options.h"
#include "tests/support/process/temp_dir.h"

namespace synod::storage {
namespace {

class RocksdbPacingTest : public ::testing::Test {
 protected:
  static constexpr uint64_t kWriteBufferBytes = 1 << 20;
  static constexpr uint64_t kMaxTrashBytes = 8 * kWriteBufferBytes;

  void SetUp() override {
    options_.create_if_missing = true;
    options_.disable_auto_compactions = true;
    options_.atomic_flush = true;
    options_.allow_concurrent_memtable_write = false;
    options_.memtable_factory = pacing_.NewMemtableFactory();
    pacing_.Install(options_);
    ASSERT_TRUE(OpenDatabase(db_, options_, dir_ / "db").ok());
  }

  // Bypasses the WAL, as the engine does. Obsolete WAL files would count as trash.
  bool Put(const std::string& key) {
    rocksdb::WriteOptions options;
    options.disableWAL = true;
    return db_->Put(options, key, "value").ok();
  }

  void AddLevel0Files(int count) {
    for (int i = 0; i < count; ++i) {
      ASSERT_TRUE(Put("key") && db_->Flush({}).ok());
    }
    // Flush() can return before the listeners have run.
    ASSERT_TRUE(db_->PauseBackgroundWork().ok() && db_->ContinueBackgroundWork().ok());
  }

  testing::TempDir dir_;
  RocksdbPacing pacing_{rocksdb::Env::Default(), kWriteBufferBytes};
  rocksdb::Options options_;
  std::unique_ptr<rocksdb::DB> db_;
};

TEST_F(RocksdbPacingTest, SpeedsUpCompactionDuringBacklog) {
  AddLevel0Files(kLevel0CompactionTrigger);
  EXPECT_EQ(pacing_.compaction_speedup(), 1);
  AddLevel0Files(3);
  EXPECT_EQ(pacing_.compaction_speedup(), 8);
  ASSERT_TRUE(db_->CompactRange({}, nullptr, nullptr).ok());
  AddLevel0Files(1);
  EXPECT_EQ(pacing_.compaction_speedup(), 1);
}

TEST_F(RocksdbPacingTest, ChargesFlushForOverwrittenEntries) {
  constexpr uint64_t kWrites = 20'000;
  for (uint64_t i = 0; i < kWrites; ++i) ASSERT_TRUE(Put("key"));
  ASSERT_TRUE(db_->Flush({}).ok());  // Writes a file of about 1 KiB.
  EXPECT_GT(pacing_.charged_flush_bytes(), 4 * kWrites);
  EXPECT_LT(pacing_.charged_flush_bytes(), 16 * kWrites);
}

TEST_F(RocksdbPacingTest, DoesNotChargeReadsForOverwrittenEntries) {
  AddLevel0Files(1);
  const uint64_t charged_bytes = pacing_.charged_flush_bytes();
  // With many more entries per key, RocksDB would seek instead of visiting them.
  for (int i = 0; i < 20'000; ++i) ASSERT_TRUE(Put(std::to_string(i / 4)));
  const std::unique_ptr<rocksdb::Iterator> it(db_->NewIterator({}));
  int key_count = 0;
  for (it->SeekToFirst(); it->Valid(); it->Next()) ++key_count;
  EXPECT_EQ(key_count, 5001);
  EXPECT_EQ(pacing_.charged_flush_bytes(), charged_bytes);
}

TEST_F(RocksdbPacingTest, ConvertsTrashLimitToFractionOfTotalSize) {
  AddLevel0Files(3);
  rocksdb::SstFileManager& manager = *options_.sst_file_manager;
  ASSERT_TRUE(db_->DisableFileDeletions().ok());  // Keeps the total size stable.
  ASSERT_TRUE(db_->CompactRange({}, nullptr, nullptr).ok());
  EXPECT_NEAR(manager.GetMaxTrashDBRatio() * static_cast<double>(manager.GetTotalSize()),
              kMaxTrashBytes, kMaxTrashBytes / 100);
}

TEST_F(RocksdbPacingTest, RunUnlimitedDeletesAtOnceAndRestoresLimitAfterError) {
  AddLevel0Files(3);
  const absl::Status status = pacing_.RunUnlimited([this] {
    EXPECT_TRUE(db_->CompactRange({}, nullptr, nullptr).ok());
    EXPECT_EQ(options_.sst_file_manager->GetTotalTrashSize(), 0);
    return absl::CancelledError();
  });
  EXPECT_TRUE(absl::IsCancelled(status));
  EXPECT_GT(options_.sst_file_manager->GetDeleteRateBytesPerSecond(), 0);
}

}  // namespace
}  // namespace synod::storage
