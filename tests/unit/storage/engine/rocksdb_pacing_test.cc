#include "services/storage/engine/rocksdb_pacing.h"

#include <gtest/gtest.h>
#include <rocksdb/db.h>
#include <rocksdb/sst_file_manager.h>

#include <memory>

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
    pacing_.Install(options_);
    rocksdb::DB* db = nullptr;
    ASSERT_TRUE(rocksdb::DB::Open(options_, dir_ / "db", &db).ok());
    db_.reset(db);
  }

  void AddLevel0Files(int count) {
    for (int i = 0; i < count; ++i) {
      ASSERT_TRUE(db_->Put({}, "key", "value").ok() && db_->Flush({}).ok());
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
