// Tests the value log on a file system that injects power failures, errors and corruption.
#include "services/storage/engine/value_log.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/base/random.h"
#include "services/storage/engine/rocksdb_engine.h"
#include "tests/support/disk/fault_env.h"
#include "tests/support/process/temp_dir.h"

namespace synod::storage {
namespace {

constexpr char kFirstFile[] = "state/values-00000001";

class ValueLogTest : public ::testing::Test {
 protected:
  // What the owner of the log stores: the manifest, and references with their expected values.
  struct OwnerState {
    ValueLog::Manifest manifest;
    std::vector<std::pair<ValueExtent, std::string>> values;
  };

  void SetUp() override { ASSERT_TRUE(env_.CreateDirs("state").ok() && Reopen().ok()); }

  absl::Status Reopen() {
    state_ = durable_state_;
    log_.emplace(ValueLog::Options{&env_, "state", 2 * ValueFile::kBlockBytes, 1});
    return log_->Recover(state_.manifest);
  }

  absl::Status Append(const std::string& value) {
    std::string record;
    state_.values.emplace_back(AppendValueRecord(log_->tail(), value, record), value);
    state_.manifest.last_file = log_->tail().file;
    return log_->Append(record);
  }

  absl::Status Flush() {
    if (absl::Status status = log_->Sync(); !status.ok()) return status;
    state_.manifest.files.clear();
    const auto files = log_->files();
    for (const auto& [number, file] : *files) state_.manifest.files.push_back(file->extent());
    durable_state_ = state_;
    return absl::OkStatus();
  }

  void RetireOldestFile() {
    const uint64_t file = log_->files()->begin()->first;
    std::erase_if(state_.values, [&](const auto& value) { return value.first.file == file; });
    log_->Retire(file);
  }

  absl::StatusOr<bool> RemoveRetiredFile() {
    return log_->RemoveRetiredFile([this] { return Flush(); });
  }

  absl::Status ReadAllValues() {
    for (const auto& [address, expected] : state_.values) {
      const auto bytes = ReadValueExtent(*log_->files(), address);
      if (!bytes.ok()) return bytes.status();
      const auto value = ParseValueRecord(address, *bytes);
      if (!value.ok()) return value.status();
      EXPECT_TRUE(*value == expected);
    }
    return absl::OkStatus();
  }

  absl::Status RunRandomOperation(Random& random) {
    if (random.Chance(0.1)) log_->Seal();
    if (log_->files()->size() > 3) RetireOldestFile();
    if (random.Chance(0.1)) return Flush();
    if (random.Chance(0.1)) return RemoveRetiredFile().status();
    if (random.Chance(0.1)) return log_->WriteBlocks();
    const size_t size = random.Below(random.Chance(0.1) ? 2 * ValueFile::kBlockBytes : 1000);
    return Append(std::string(size, static_cast<char>(random.Next())));
  }

  FaultEnv env_;
  std::optional<ValueLog> log_;
  OwnerState state_;
  OwnerState durable_state_;
};

TEST_F(ValueLogTest, FlushedValuesSurvivePowerFailureDuringAnyOperation) {
  Random random(1);
  for (int crash = 0; crash < 200; ++crash) {
    env_.FailFrom(random.Between(1, 20));
    while (RunRandomOperation(random).ok()) ASSERT_EQ(ReadAllValues(), absl::OkStatus());
    log_.reset();
    env_.PowerCycle(random);
    ASSERT_EQ(Reopen(), absl::OkStatus()) << "crash " << crash;
    ASSERT_EQ(ReadAllValues(), absl::OkStatus()) << "crash " << crash;
    ASSERT_EQ(env_.Paths().size(), log_->files()->size());
  }
}

TEST_F(ValueLogTest, DetectsAndRepairsEveryFlippedBit) {
  ASSERT_TRUE(Append("first").ok() && Append("second").ok() && Flush().ok());
  for (size_t bit = 0; bit < 8 * env_.Contents(kFirstFile).size(); ++bit) {
    env_.Contents(kFirstFile)[bit / 8] ^= static_cast<char>(1 << bit % 8);
    EXPECT_TRUE(absl::IsDataLoss(ReadAllValues())) << bit;
    ASSERT_EQ(RewriteValueRecord(*log_->files(), {1, 0, 13}, "first"), absl::OkStatus());
    ASSERT_EQ(RewriteValueRecord(*log_->files(), {1, 13, 14}, "second"), absl::OkStatus());
    EXPECT_EQ(ReadAllValues(), absl::OkStatus()) << bit;
  }
}

TEST_F(ValueLogTest, DetectsMisplacedZeroedAndUnreadableRecords) {
  ASSERT_TRUE(Append("one").ok() && Append("two").ok() && Flush().ok());
  const std::string intact = env_.Contents(kFirstFile);
  const std::string first_record = intact.substr(0, intact.size() / 2);
  for (const std::string& contents : {first_record + first_record, std::string(intact.size(), 0)}) {
    env_.Contents(kFirstFile) = contents;
    EXPECT_TRUE(absl::IsDataLoss(ReadAllValues()));
  }
  env_.Contents(kFirstFile) = intact;
  env_.MakeUnreadable(kFirstFile, 0, 1);
  EXPECT_TRUE(absl::IsDataLoss(ReadAllValues()));
}

TEST_F(ValueLogTest, TruncatedOrMissingFileCostsOnlyItsValues) {
  ASSERT_TRUE(Append("value").ok() && Flush().ok());
  env_.Contents(kFirstFile).pop_back();
  ASSERT_TRUE(Reopen().ok());
  EXPECT_TRUE(absl::IsDataLoss(ReadAllValues()));
  ASSERT_TRUE(env_.Remove(kFirstFile).ok());
  ASSERT_TRUE(Reopen().ok());
  EXPECT_TRUE(absl::IsDataLoss(ReadAllValues()));
}

TEST_F(ValueLogTest, BuffersUpToItsLimitWhileDiskIsFull) {
  const std::string block(ValueFile::kBlockBytes, 'x');
  env_.SetFull(true);
  EXPECT_TRUE(Append(block).ok());
  EXPECT_TRUE(absl::IsResourceExhausted(Flush()));
  EXPECT_TRUE(ReadAllValues().ok());
  EXPECT_TRUE(absl::IsResourceExhausted(Append(block)));
  env_.SetFull(false);
  EXPECT_TRUE(Flush().ok() && Reopen().ok() && ReadAllValues().ok());
}

TEST_F(ValueLogTest, FailedSyncIsNeverRetried) {
  ASSERT_TRUE(Append("value").ok());
  env_.SetErrorMode(FaultEnv::ErrorMode::kSyncsFail);
  EXPECT_FALSE(Flush().ok());
  env_.SetErrorMode(FaultEnv::ErrorMode::kNone);
  EXPECT_FALSE(Flush().ok());
}

TEST_F(ValueLogTest, RemovesRetiredFileAfterItsLastReader) {
  ASSERT_TRUE(Append("value").ok());
  log_->Seal();
  auto files_of_reader = log_->files();
  RetireOldestFile();
  EXPECT_FALSE(*RemoveRetiredFile());
  files_of_reader.reset();
  EXPECT_TRUE(*RemoveRetiredFile());
  EXPECT_THAT(env_.Paths(), ::testing::IsEmpty());
}

TEST_F(ValueLogTest, FlushesOnlyIfNoRetiredFileIsRemovable) {
  const auto failing_flush = [] { return absl::InternalError("flush"); };
  for (int i = 0; i < 3; ++i) {
    ASSERT_TRUE(Append("value").ok());
    log_->Seal();
  }
  RetireOldestFile();
  RetireOldestFile();
  EXPECT_TRUE(*RemoveRetiredFile());
  RetireOldestFile();
  EXPECT_TRUE(log_->RemoveRetiredFile(failing_flush).value_or(false));
  EXPECT_FALSE(log_->RemoveRetiredFile(failing_flush).ok());
  EXPECT_EQ(log_->retired_file_count(), 1);
}

TEST_F(ValueLogTest, ShrinksRetiredFileOnlyIfItCouldBeRemoved) {
  const auto shrink = [](const std::string&) { return true; };
  const auto flush = [this] { return Flush(); };
  ASSERT_TRUE(Append("value").ok());
  log_->Seal();
  auto files_of_reader = log_->files();
  RetireOldestFile();
  EXPECT_FALSE(log_->RemoveRetiredFile([] { return absl::InternalError("flush"); }, shrink).ok());
  EXPECT_FALSE(*log_->RemoveRetiredFile(flush, shrink));
  files_of_reader.reset();
  EXPECT_TRUE(*log_->RemoveRetiredFile(flush, shrink));
  EXPECT_EQ(log_->retired_file_count(), 1);
  EXPECT_TRUE(*RemoveRetiredFile());
  EXPECT_THAT(env_.Paths(), ::testing::IsEmpty());
}

// RocksDB's files are on the real disk, so only the value log loses its unsynced data.
TEST_F(ValueLogTest, EngineFlushSucceedsOnlyIfValuesAreDurable) {
  const testing::TempDir dir;
  const RocksdbEngineOptions options{
      .dir = dir / "engine", .verify_checksums = true, .value_log_env = &env_};
  ASSERT_TRUE(env_.CreateDirs(options.dir).ok());
  Random random(1);
  for (const bool syncs_fail : {false, true, false}) {
    auto engine = OpenRocksdbEngine(options).value();
    std::string record;
    AppendValueRecord(engine->value_log_tail(), std::string(10'000, 'v'), record);
    const auto batch = engine->NewBatch();
    batch->AppendValues(record);
    ASSERT_TRUE(engine->Write(*batch).ok());
    if (syncs_fail) env_.SetErrorMode(FaultEnv::ErrorMode::kSyncsFail);
    EXPECT_NE(engine->Flush().ok(), syncs_fail);
    engine.reset();
    env_.SetErrorMode(FaultEnv::ErrorMode::kNone);
    env_.PowerCycle(random);
  }
  const auto engine = OpenRocksdbEngine(options).value();
  EXPECT_EQ(engine->ListValueFiles().size(), 2u);
  for (const ValueExtent& record : engine->ListValueFiles())
    EXPECT_TRUE(ParseValueRecord(record, engine->ReadValues(record).value()).ok());
}

// Without spare descriptors, the log opens a file once for each read.
class ValueLogPreloadTest : public ::testing::Test {
 protected:
  static constexpr uint32_t kFileBytes = 3 * ValueFile::kBlockBytes - 1;

  void SetUp() override {
    ASSERT_TRUE(env_.CreateDirs("state").ok() && env_.CreateZeroed(kFirstFile, kFileBytes).ok());
    ASSERT_TRUE(log_.Recover({{{.file = 1, .size = kFileBytes}}, 1}).ok());
    env_.read_count = 0;
  }

  struct CountingEnv : FaultEnv {
    absl::StatusOr<std::unique_ptr<File>> OpenForReading(const std::string& path) override {
      ++read_count;
      return Open(path);
    }
    int read_count = 0;
  } env_;
  ValueLog log_{{.env = &env_, .dir = "state", .max_buffered_bytes = 0, .max_open_files = 0}};
};

TEST_F(ValueLogPreloadTest, FirstReadOfBlockPreloadsIt) {
  for (uint32_t i = 1; i <= 10; ++i) {
    ASSERT_TRUE(ReadValueExtent(*log_.files(), {1, kFileBytes / 10 * i - 100, 100}).ok());
  }
  EXPECT_EQ(env_.read_count, 10 + 3);
}

TEST_F(ValueLogPreloadTest, PreloadsWholeLogOnlyIfItFits) {
  log_.Preload(kFileBytes - 1, /*cancel=*/false);
  log_.Preload(kFileBytes, /*cancel=*/true);
  EXPECT_EQ(env_.read_count, 0);
  log_.Preload(kFileBytes, /*cancel=*/false);
  EXPECT_EQ(env_.read_count, 3);
}

}  // namespace
}  // namespace synod::storage
