// Tests how the state machine uses the value log. A value must be written once, stay readable as
// long as some revision refers to it, and be garbage-collected afterward.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/io_error.h"
#include "common/base/random.h"
#include "services/storage/engine/rocksdb_engine.h"
#include "tests/support/disk/fault_env.h"
#include "tests/support/process/temp_dir.h"
#include "tests/unit/store/kv/support/change_list.h"
#include "tests/unit/store/kv/support/random_requests.h"
#include "tests/unit/store/kv/support/store.h"

namespace synod::kv {
namespace {

constexpr uint64_t kRecordBytes = 1000;
constexpr int kRecordsPerFile = 20;

std::string Value(int number) {
  std::string value = absl::StrCat(number);
  value.resize(kRecordBytes - storage::kValueHeaderBytes, '.');
  return value;
}

uint64_t LogBytes(Store& store) {
  uint64_t bytes = 0;
  for (const storage::ValueExtent& file : store.engine().ListValueFiles()) bytes += file.size;
  return bytes;
}

class ValueCollectorTest : public ::testing::Test {
 protected:
  // Fills files with `live_per_file` values of the keys k0, k1, ..., and with dead values.
  void FillFiles(int files, int live_per_file) {
    for (int i = 0; i < files * kRecordsPerFile; ++i) {
      const bool is_live = i % kRecordsPerFile < live_per_file;
      store_.Put(is_live ? absl::StrCat("k", key_count_) : "dead", Value(key_count_));
      key_count_ += is_live;
    }
    store_.Delete("dead");
  }

  void ExpectOriginalValues(Revision revision = 0) {
    for (int i = 0; i < key_count_; ++i) {
      EXPECT_EQ(store_.Get(absl::StrCat("k", i), revision).at(0).value, Value(i));
    }
  }

  void CompactAndSweep(Revision revision) {
    ASSERT_EQ(store_.Compact(revision), Error::kNone);
    store_.SweepAll();
  }

  uint64_t StoredRecords() { return LogBytes(store_) / kRecordBytes; }

  uint64_t spare_disk_bytes_ = 1 << 30;
  Store store_{{.value_file_bytes = kRecordsPerFile * kRecordBytes,
                .spare_disk_bytes = [this] { return spare_disk_bytes_; }}};
  int key_count_ = 0;
};

TEST_F(ValueCollectorTest, OverwritesAndDeletesDoNotCopyValues) {
  store_.Put("a", Value(1));
  store_.Apply(PutRequest{.key = "a", .ignore_value = true});
  store_.Put("a", Value(2));
  store_.Delete("a");
  EXPECT_EQ(StoredRecords(), 2u);
  EXPECT_LT(store_.engine().SizeBytes(), 3 * kRecordBytes);
  EXPECT_EQ(store_.Get("a", 3).at(0).value, Value(1));
}

TEST_F(ValueCollectorTest, ReclaimsFilesWithFewLiveKeys) {
  FillFiles(50, 1);
  const auto old_view = store_.machine().View();
  CompactAndSweep(store_.revision());
  EXPECT_EQ(StoredRecords(), 50u);
  ExpectOriginalValues();
  EXPECT_EQ(old_view->Range({.key = "k7"}).value().kvs.at(0).value, Value(7));
}

TEST_F(ValueCollectorTest, ReclaimsFilesThatOnlyHistoryRefersTo) {
  FillFiles(5, 1);
  const Revision revision = store_.revision();
  store_.Delete("k", "l");
  CompactAndSweep(revision);
  EXPECT_EQ(StoredRecords(), 5u);
  ExpectOriginalValues(revision);
  CompactAndSweep(store_.revision());
  EXPECT_EQ(StoredRecords(), 0u);
}

TEST_F(ValueCollectorTest, HistoricalListSurvivesWritesAndMovedValues) {
  FillFiles(60, 15);
  const Revision revision = store_.revision();
  const auto list = [revision](const ReadView& view) {
    std::string text;
    const auto result = view.Range({.key = "k", .range_end = "l", .revision = revision});
    for (const KeyValue& kv : result.value().kvs) absl::StrAppend(&text, kv.key, kv.value);
    return text;
  };
  const std::string expected = list(*store_.machine().View());
  ASSERT_EQ(store_.Compact(revision), Error::kNone);
  Random random(1);
  for (int round = 1; round <= 6; ++round) {
    const auto old_view = store_.machine().View();
    for (int i = 0; i < 300; ++i) store_.Put(absl::StrCat("k", random.Next() % 1200), "new");
    store_.Delete(absl::StrCat("k", round), absl::StrCat("k", round + 1));
    store_.machine().SetDefragmenting(round == 4);
    store_.SweepAll();
    EXPECT_TRUE(list(*store_.machine().View()) == expected) << "round " << round;
    EXPECT_TRUE(list(*old_view) == expected) << "round " << round;
  }
}

TEST_F(ValueCollectorTest, DoesNotMoveRecentValues) {
  FillFiles(3, 0);
  const auto files = store_.engine().ListValueFiles();
  CompactAndSweep(kRecordsPerFile - 2);  // The first file keeps three recent values.
  EXPECT_EQ(store_.engine().ListValueFiles(), files);
}

TEST_F(ValueCollectorTest, DoesNotMoveValuesThatTheNextCompactionFrees) {
  FillFiles(3, 5);
  const Revision revision = store_.revision();
  for (int i = 0; i < key_count_; ++i) store_.Put(absl::StrCat("k", i), "");
  const auto files = store_.engine().ListValueFiles();
  CompactAndSweep(revision);
  EXPECT_EQ(store_.engine().ListValueFiles(), files);
  CompactAndSweep(store_.revision());
  EXPECT_EQ(StoredRecords(), 0u);
}

TEST_F(ValueCollectorTest, OnlyDefragmentationRewritesMostlyLiveFiles) {
  FillFiles(4, 15);
  CompactAndSweep(store_.revision());
  EXPECT_EQ(StoredRecords(), 80u);
  EXPECT_EQ(store_.machine().garbage_bytes(), 20 * kRecordBytes);
  store_.machine().SetDefragmenting(true);
  store_.SweepAll();
  EXPECT_EQ(StoredRecords(), 60u);
  EXPECT_EQ(store_.machine().garbage_bytes(), 0u);
  ExpectOriginalValues();
}

TEST_F(ValueCollectorTest, DefragmentationLeavesNoCompactedValue) {
  Store store({.max_bucket_keys = 3});
  for (int i = 0; i < 10; ++i) store.Put(absl::StrCat("bulk", i), "secret");
  const Revision revision = store.Put("a", "secret").revision + 2;
  store.Delete("bulk", "bull");
  store.Delete("a");
  for (int i = 0; i < 100; ++i) store.Put(absl::StrCat("bulk", i % 10), Value(i));
  store.Apply(PutRequest{.key = "bulk1", .ignore_value = true});
  ASSERT_EQ(store.Compact(revision), Error::kNone);
  const uint32_t hash = store.machine().Hash().value();
  store.machine().SetDefragmenting(true);
  store.SweepAll();
  ASSERT_TRUE(store.engine().Flush().ok() && store.machine().DurableAppliedSlot().ok());

  EXPECT_EQ(store.machine().Hash().value(), hash);
  EXPECT_EQ(LogBytes(store), 100 * kRecordBytes);
  for (int column = 0; column < storage::kNumColumns; ++column) {
    const auto it = store.engine().NewIterator(static_cast<storage::Column>(column), "", "");
    for (it->SeekToFirst(); it->Valid(); it->Next()) {
      EXPECT_FALSE(absl::StrContains(it->value(), "secret")) << "column " << column;
    }
  }
}

TEST_F(ValueCollectorTest, DefragmentationDoesNotRewriteRetainedHistory) {
  FillFiles(3, 5);
  const auto files = store_.engine().ListValueFiles();
  store_.machine().SetDefragmenting(true);
  store_.SweepAll();
  EXPECT_EQ(store_.engine().ListValueFiles(), files);
}

TEST_F(ValueCollectorTest, RandomOverwritesStayBelowQuota) {
  constexpr uint64_t kQuotaBytes = 500 * kRecordBytes;
  constexpr int kKeys = 380;
  Store store({.value_file_bytes = kQuotaBytes / 32, .quota_bytes = kQuotaBytes});
  for (int i = 0; i < kKeys; ++i) store.Put(absl::StrCat(i), Value(i));
  Random random(1);
  for (int round = 0; round < 50; ++round) {
    const Revision revision = store.revision();
    for (int i = 0; i < 15; ++i) store.Put(absl::StrCat(random.Next() % kKeys), Value(i));
    ASSERT_LT(store.engine().SizeBytes(), kQuotaBytes) << "round " << round;
    ASSERT_EQ(store.Compact(revision), Error::kNone);
    ASSERT_TRUE(store.engine().Flush().ok() && store.machine().DurableAppliedSlot().ok());
    store.SweepAll();
  }
}

TEST_F(ValueCollectorTest, GrowthTowardQuotaCollectsGarbageOfEarlierCompaction) {
  Store store({.value_file_bytes = 20 * kRecordBytes, .quota_bytes = 100 * kRecordBytes});
  for (int i = 0; i < 20; ++i) store.Put(absl::StrCat(i % 15), Value(i));
  store.Compact(store.revision());
  store.SweepAll();
  EXPECT_EQ(store.machine().garbage_bytes(), 5 * kRecordBytes);
  for (int i = 20; i < 85; ++i) store.Put(absl::StrCat(i), Value(i));
  store.SweepAll();
  EXPECT_EQ(LogBytes(store), 80 * kRecordBytes);
}

TEST_F(ValueCollectorTest, CopiesValuesOnlyIfDiskHasRoom) {
  FillFiles(2, 0);
  FillFiles(2, 1);
  spare_disk_bytes_ = 0;
  CompactAndSweep(store_.revision());
  EXPECT_EQ(StoredRecords(), 2u * kRecordsPerFile);
  spare_disk_bytes_ = kRecordBytes;
  store_.SweepAll();
  EXPECT_EQ(StoredRecords(), 2u);
}

TEST_F(ValueCollectorTest, DefragmentationEndsDespiteConstantCompactions) {
  FillFiles(4, 15);
  ASSERT_EQ(store_.Compact(store_.revision()), Error::kNone);
  store_.machine().SetDefragmenting(true);
  for (int step = 0; store_.machine().is_defragmenting(); ++step) {
    ASSERT_LT(step, 1000);
    store_.Compact(store_.Put("empty", "").revision);
    ASSERT_TRUE(store_.machine().Sweep().ok());
  }
  EXPECT_EQ(StoredRecords(), 60u);
}

TEST_F(ValueCollectorTest, CorruptValueAffectsOnlyItsKeyAndFile) {
  FillFiles(3, 2);
  std::string bytes;
  NewestRecord newest;
  ASSERT_TRUE(*store_.engine().Get(storage::Column::kCurrent, "k0", &bytes));
  ASSERT_TRUE(DecodeNewest(bytes, &newest));
  ++newest.version.value_address.offset;  // Causes a checksum mismatch.
  const auto batch = store_.engine().NewBatch();
  batch->Put(storage::Column::kCurrent, "k0", EncodeNewest(newest));
  ASSERT_TRUE(store_.engine().Write(*batch).ok() && store_.engine().Flush().ok());
  store_.Reopen();

  CompactAndSweep(store_.revision());
  EXPECT_EQ(StoredRecords(), kRecordsPerFile + 5u);
  EXPECT_EQ(store_.TryRange({.key = "k0"}).error_or(Error::kNone), Error::kUnreadable);
  CompactAndSweep(store_.Put("k0", Value(0)).revision);
  EXPECT_EQ(StoredRecords(), 6u);
  ExpectOriginalValues();
}

TEST_F(ValueCollectorTest, SmallCommandsCannotMultiplyCopiesOfValue) {
  FillFiles(1, 3);
  ASSERT_EQ(store_.Compact(store_.revision()), Error::kNone);
  while (StoredRecords() == kRecordsPerFile) ASSERT_TRUE(*store_.machine().Sweep());
  for (int i = 0; i < 500; ++i) store_.Apply(PutRequest{.key = "k2", .ignore_value = true});
  store_.SweepAll();
  EXPECT_LT(StoredRecords(), 3u * kRecordsPerFile);
  ExpectOriginalValues();
}

TEST_F(ValueCollectorTest, CollectedChangesAreReportedAsCompacted) {
  FillFiles(2, 1);
  CompactAndSweep(store_.revision());
  ChangeList list;
  EXPECT_EQ(store_.machine().View()->Changes({{2, 0}, {}}, list).error_or(Error::kNone),
            Error::kCompacted);
  EXPECT_THAT(list.changes, ::testing::SizeIs(1)) << "the moved value of k0 is still readable";
}

TEST_F(ValueCollectorTest, CollectedChangesAreNotReportedAsDamage) {
  class FailingHandler final : public DamageHandler {
    absl::StatusOr<std::string> RepairValue(const DamagedValue& value, const storage::EngineReader&,
                                            bool) override {
      ADD_FAILURE() << value.cause;
      return LostValueError(value);
    }
    void OnReadError(const absl::Status& error) override { ADD_FAILURE() << error; }
  } handler;
  store_.machine().SetDamageHandler(&handler);
  for (int i = 0; i < 3 * kRecordsPerFile; ++i) store_.Put("k", Value(i));
  CompactAndSweep(store_.revision());
  ChangeList list;
  EXPECT_EQ(store_.machine().View()->Changes({{2, 0}, {}}, list).error_or(Error::kNone),
            Error::kCompacted);
}

// Tier: full
TEST_F(ValueCollectorTest, RandomHistoriesNeitherLoseNorLeakValues) {
  for (uint64_t seed = 1; seed <= 100; ++seed) {
    Store store({.cache_bytes = 500,
                 .max_bucket_keys = 3,
                 .small_value_threshold = 0,
                 .value_file_bytes = 100});
    Random random(seed);
    RandomRequests requests{random.Fork()};
    for (int i = 0; i < 300; ++i) {
      Request request = requests.Command(store.revision());
      auto* const put = std::get_if<PutRequest>(&request);
      if (put != nullptr && !put->ignore_value && random.Chance(0.3)) put->value = Value(i);
      if (random.Chance(0.02)) store.machine().SetDefragmenting(true);
      if (!std::holds_alternative<AlarmRequest>(request)) store.Apply(request);
      const absl::StatusOr<uint32_t> hash = store.machine().Hash();
      ASSERT_TRUE(hash.ok()) << "seed " << seed;
      while (random.Chance(0.8)) ASSERT_TRUE(store.machine().Sweep().ok());
      ASSERT_EQ(store.machine().Hash(), hash) << "seed " << seed;
      if (random.Chance(0.05)) SYNOD_CHECK(store.engine().Flush().ok());
      if (random.Chance(0.02)) store.Reopen();
    }
    store.Put("last", "");
    ASSERT_EQ(store.Compact(store.revision()), Error::kNone);
    store.machine().SetDefragmenting(true);
    store.SweepAll();
    uint64_t live_bytes = 0;
    for (const KeyValue& kv : store.Range({.key = NulKey(), .range_end = NulKey()}).kvs) {
      if (!kv.value.empty()) live_bytes += storage::kValueHeaderBytes + kv.value.size();
    }
    ASSERT_EQ(LogBytes(store), live_bytes) << "seed " << seed;
  }
}

TEST(ValueCollectorEngineTest, SkipsFileIfDescriptorsAreExhausted) {
  struct ExhaustedEnv : storage::FaultEnv {
    absl::StatusOr<std::unique_ptr<storage::File>> OpenForReading(const std::string&) override {
      return IoError(EMFILE, "open");
    }
  } env;
  const testing::TempDir dir;
  ASSERT_TRUE(env.CreateDirs(dir / "state").ok());
  const auto engine =
      storage::OpenRocksdbEngine({.dir = dir / "state", .value_log_env = &env}).value();
  const auto machine =
      StateMachine::Open(engine.get(), {.value_file_bytes = 4 * kRecordBytes}).value();
  const auto apply = [&](const Request& request) {
    const std::string command = EncodeCommand(request);
    ASSERT_TRUE(machine->Apply({{SlotCommands{machine->applied().next(), {command}}}}).ok());
  };
  for (int i = 0; i < 4; ++i) apply(PutRequest{.key = "a", .value = Value(i)});
  apply(CompactRequest{.revision = machine->View()->revision()});
  ASSERT_TRUE(engine->Flush().ok());

  absl::StatusOr<bool> has_more = true;
  while (has_more.value_or(false)) has_more = machine->Sweep();
  EXPECT_EQ(has_more.status(), absl::OkStatus());
  EXPECT_EQ(machine->garbage_bytes(), 3 * kRecordBytes);
}

}  // namespace
}  // namespace synod::kv
