// Tests behavior specific to the RocksDB engine, such as the errors that it returns when the
// database is corrupt or cannot be opened.
#include "services/storage/engine/rocksdb_engine.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <rocksdb/perf_context.h>

#include <atomic>
#include <filesystem>
#include <fstream>
#include <memory>
#include <string>

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "services/storage/engine/rocksdb_file_system.h"
#include "services/storage/engine/rocksdb_options.h"
#include "services/storage/engine/shared_files.h"
#include "tests/support/process/temp_dir.h"

namespace synod::storage {
namespace {

using ::testing::HasSubstr;

class RocksdbEngineTest : public ::testing::Test {
 protected:
  RocksdbEngineOptions Options() const { return {dir_ / "engine", 1 << 20, 64 << 10}; }

  testing::TempDir dir_;
};

TEST_F(RocksdbEngineTest, DefragmentCanBeCanceled) {
  const auto engine = OpenRocksdbEngine(Options()).value();
  std::atomic<bool> cancel{true};
  EXPECT_EQ(engine->Defragment(&cancel).code(), absl::StatusCode::kCancelled);
}

TEST_F(RocksdbEngineTest, RemovesTombstonesThatSlowDownReads) {
  const auto engine = OpenRocksdbEngine({.dir = dir_ / "engine"}).value();
  const auto batch = engine->NewBatch();
  for (int i = 0; i < 5000; ++i) batch->Delete(Column::kCurrent, absl::StrCat("lock/", i));
  batch->Put(Column::kCurrent, "lock/owner", "");
  ASSERT_TRUE(engine->Write(*batch).ok());
  const auto count_skipped_tombstones = [&] {
    rocksdb::get_perf_context()->Reset();
    const auto it = engine->NewIterator(Column::kCurrent, "lock/", "lock0");
    it->SeekToFirst();
    EXPECT_TRUE(it->Valid() && it->key() == "lock/owner");
    return rocksdb::get_perf_context()->internal_delete_skipped_count;
  };
  ASSERT_EQ(count_skipped_tombstones(), 5000);
  const absl::Time deadline = absl::Now() + absl::Seconds(30);
  while (count_skipped_tombstones() > 0) ASSERT_LT(absl::Now(), deadline);
}

TEST_F(RocksdbEngineTest, VerificationReadsEveryTableUnlessCanceled) {
  constexpr int kNumTables = 3;
  for (int i = 0; i < kNumTables; ++i) {
    const auto engine = OpenRocksdbEngine(Options()).value();
    const auto batch = engine->NewBatch();
    batch->Put(Column::kCurrent, absl::StrCat("key", i), "value");
    ASSERT_TRUE(engine->Write(*batch).ok() && engine->Flush().ok());
  }
  RocksdbEngineOptions options = Options();
  options.verify_checksums = true;
  int poll_count = 0;
  options.is_cancelled = [&poll_count] { return ++poll_count > kNumTables; };
  EXPECT_TRUE(OpenRocksdbEngine(options).ok());
  EXPECT_EQ(poll_count, kNumTables);
  poll_count = kNumTables - 1;
  EXPECT_EQ(OpenRocksdbEngine(options).status().code(), absl::StatusCode::kCancelled);
  EXPECT_EQ(poll_count, kNumTables + 1);
}

// Every flush and compaction appends the boundary keys of its tables to RocksDB's manifest.
TEST_F(RocksdbEngineTest, ManifestStaysSmallWithLargeKeys) {
  const std::string key(128 << 10, 'k');
  {
    const auto engine = OpenRocksdbEngine(Options()).value();
    for (int i = 0; i < 64; ++i) {
      const auto batch = engine->NewBatch();
      batch->Put(Column::kCurrent, key, absl::StrCat(i));
      ASSERT_TRUE(engine->Write(*batch).ok() && engine->Flush().ok());
    }
    ASSERT_TRUE(engine->Checkpoint(dir_ / "checkpoint").ok());
  }
  for (const auto& file : std::filesystem::directory_iterator(Options().dir)) {
    EXPECT_LT(file.file_size(), 12 << 20) << file.path();
  }
  RocksdbEngineOptions options = Options();
  options.dir = dir_ / "checkpoint";
  std::string value;
  ASSERT_TRUE(OpenRocksdbEngine(options).value()->Get(Column::kCurrent, key, &value).value());
  EXPECT_EQ(value, "63");
}

// Disaster recovery opens a copy of the state that consists of symbolic links to the original.
TEST_F(RocksdbEngineTest, NeverShrinksTargetOfSymbolicLink) {
  const std::string original = dir_ / "original";
  const std::string link = dir_ / "link";
  std::ofstream(original) << std::string(2 * kShrinkBytes, 'x');
  std::filesystem::create_symlink(original, link);
  EXPECT_FALSE(ShrinkUnsharedFile(link));
  EXPECT_EQ(std::filesystem::file_size(original), 2 * kShrinkBytes);

  // RocksDB truncates an obsolete SST file only if its link count is 1.
  ValueLog log(ValueLogOptions(Options()));
  const ShortageWaiter waiter(nullptr, nullptr);
  const auto env = rocksdb::NewCompositeEnv(
      std::make_shared<EngineFileSystem>(dir_.path(), Env::Posix(), &log, &waiter));
  uint64_t count = 0;
  ASSERT_TRUE(env->NumFileLinks(original, &count).ok());
  EXPECT_EQ(count, 1);
  ASSERT_TRUE(env->NumFileLinks(link, &count).ok());
  EXPECT_GT(count, 1);
}

TEST_F(RocksdbEngineTest, ShrinksFileOnlyIfNoCheckpointSharesIt) {
  const std::string path = dir_ / "file";
  EXPECT_FALSE(ShrinkUnsharedFile(path));
  std::ofstream(path) << std::string(2 * kShrinkBytes + 1, 'x');
  std::filesystem::create_hard_link(path, dir_ / "checkpoint");
  EXPECT_FALSE(ShrinkUnsharedFile(path));
  EXPECT_EQ(std::filesystem::file_size(path), 2 * kShrinkBytes + 1);

  std::filesystem::remove(dir_ / "checkpoint");
  EXPECT_TRUE(ShrinkUnsharedFile(path));
  EXPECT_TRUE(ShrinkUnsharedFile(path));
  EXPECT_FALSE(ShrinkUnsharedFile(path));
  EXPECT_EQ(std::filesystem::file_size(path), kShrinkBytes);
}

TEST_F(RocksdbEngineTest, RejectsDirectoryThatIsAlreadyOpen) {
  const auto engine = OpenRocksdbEngine(Options());
  ASSERT_TRUE(engine.ok()) << engine.status();
  const absl::Status second_open_status = OpenRocksdbEngine(Options()).status();
  EXPECT_EQ(second_open_status.code(), absl::StatusCode::kFailedPrecondition);
  EXPECT_THAT(std::string(second_open_status.message()), HasSubstr(Options().dir));
}

TEST_F(RocksdbEngineTest, FailsWhenPathIsNotDirectory) {
  std::ofstream(dir_ / "engine") << "not a directory";
  const absl::Status status = OpenRocksdbEngine(Options()).status();
  EXPECT_FALSE(status.ok());
  EXPECT_THAT(std::string(status.message()), HasSubstr(Options().dir));
}

// Recovery skips the keys for which the engine reports DataLoss, and fails on any other error.
TEST_F(RocksdbEngineTest, ReadOfDeletedTableReturnsDataLoss) {
  auto engine = OpenRocksdbEngine(Options()).value();
  const auto batch = engine->NewBatch();
  batch->Put(Column::kCurrent, "key", "value");
  ASSERT_TRUE(engine->Write(*batch).ok() && engine->Flush().ok());
  engine.reset();
  for (const auto& entry : std::filesystem::directory_iterator(Options().dir)) {
    if (entry.path().extension() == ".sst") std::filesystem::remove(entry.path());
  }
  engine = OpenRocksdbEngine({.dir = Options().dir, .is_salvaging = true}).value();
  std::string value;
  EXPECT_EQ(engine->Get(Column::kCurrent, "key", &value).status().code(),
            absl::StatusCode::kDataLoss);
}

TEST_F(RocksdbEngineTest, CorruptionReturnsDataLoss) {
  {
    const auto engine = OpenRocksdbEngine(Options()).value();
    const auto batch = engine->NewBatch();
    for (int i = 0; i < 100; ++i) {
      batch->Put(Column::kCurrent, absl::StrCat("key", i), std::string(500, 'v'));
    }
    ASSERT_TRUE(engine->Write(*batch).ok());
    ASSERT_TRUE(engine->Flush().ok());
  }
  for (const auto& entry : std::filesystem::directory_iterator(Options().dir)) {
    if (entry.path().extension() != ".sst") continue;
    std::fstream file(entry.path(), std::ios::in | std::ios::out | std::ios::binary);
    file.seekp(2000);
    file << std::string(16 << 10, '#');  // More than the parity can correct.
  }
  const auto engine = OpenRocksdbEngine(Options());
  ASSERT_TRUE(engine.ok()) << engine.status();
  int num_unreadable_keys = 0;
  for (int i = 0; i < 100; ++i) {
    std::string value;
    const auto found = (*engine)->Get(Column::kCurrent, absl::StrCat("key", i), &value);
    if (found.ok()) {
      EXPECT_TRUE(*found);
      EXPECT_EQ(value, std::string(500, 'v'));
    } else {
      EXPECT_EQ(found.status().code(), absl::StatusCode::kDataLoss);
      ++num_unreadable_keys;
    }
  }
  EXPECT_GT(num_unreadable_keys, 0);
  const auto it = (*engine)->NewIterator(Column::kCurrent, "", "");
  for (it->SeekToFirst(); it->Valid(); it->Next()) EXPECT_EQ(it->value(), std::string(500, 'v'));
  EXPECT_EQ(it->status().code(), absl::StatusCode::kDataLoss);
}

}  // namespace
}  // namespace synod::storage
