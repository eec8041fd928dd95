// Checks which revisions stay readable after a compaction, and when space is reclaimed. Space is
// reclaimed in two ways. Calling DurableAppliedSlot() drops old history if the compaction is
// durable. Sweep() garbage-collects the records of deleted keys. Text() formats a key-value pair as
// key=value@mod_revision/cCREATE_REVISION/vVERSION/lLEASE.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "services/storage/engine/engine.h"
#include "services/store/kv/mvcc/format.h"
#include "services/store/kv/state_machine.h"
#include "tests/unit/store/kv/support/store.h"
#include "tests/unit/store/kv/support/text.h"

namespace synod::kv {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

TEST(CompactionTest, ValidatesRevisionLikeEtcd) {
  Store store;
  store.Put("a", "1");
  store.Put("a", "2");
  EXPECT_EQ(store.Compact(-1), Error::kCompacted);
  EXPECT_EQ(store.Compact(4), Error::kFutureRevision);
  EXPECT_EQ(store.Compact(0), Error::kNone);  // Succeeds only before the first compaction.
  EXPECT_EQ(store.Compact(0), Error::kCompacted);
  EXPECT_EQ(store.Compact(2), Error::kNone);
  EXPECT_EQ(store.Compact(2), Error::kCompacted);
  EXPECT_EQ(store.Compact(3), Error::kNone);
  EXPECT_EQ(store.machine().View()->compact_revision(), 3);
}

TEST(CompactionTest, DoesNotAdvanceRevision) {
  Store store;
  store.Put("a", "1");
  const Result result = store.Apply(CompactRequest{.revision = 2, .physical = true});
  EXPECT_EQ(result.revision, 2);
  EXPECT_EQ(store.Put("a", "2").revision, 3);
}

TEST(CompactionTest, RevisionsAtOrAboveCompactRevisionStayReadable) {
  Store store;
  for (int i = 2; i <= 9; ++i) store.Put("a", absl::StrCat(i));
  store.Put("gone", "x");
  store.Delete("gone");  // revision 11
  store.Put("b", "y");
  ASSERT_EQ(store.Compact(5), Error::kNone);
  EXPECT_EQ(store.TryRange({.key = "a", .revision = 4}).error_or(Error::kNone), Error::kCompacted);
  for (Revision revision = 5; revision <= 9; ++revision)
    EXPECT_EQ(store.Get("a", revision)[0].value, absl::StrCat(revision));
  EXPECT_EQ(store.Get("gone", 10).size(), 1u);
  EXPECT_THAT(store.Get("gone", 11), IsEmpty());
}

TEST(CompactionTest, DropsHistoryOnlyAfterCompactionIsDurable) {
  Store store;
  for (int i = 2; i <= 9; ++i) store.Put("a", absl::StrCat(i));
  const auto count_history_records = [&] { return store.CountRecords(storage::Column::kHistory); };
  ASSERT_TRUE(store.engine().Flush().ok());
  ASSERT_EQ(store.Compact(5), Error::kNone);
  ASSERT_TRUE(store.machine().DurableAppliedSlot().ok());
  EXPECT_EQ(count_history_records(), 8u);
  store.Reopen();  // Discards the unflushed compaction.
  EXPECT_EQ(store.Get("a", 2)[0].value, "2");

  ASSERT_EQ(store.Compact(5), Error::kNone);
  ASSERT_TRUE(store.engine().Flush().ok());
  ASSERT_TRUE(store.machine().DurableAppliedSlot().ok());
  EXPECT_EQ(count_history_records(), 5u)
      << "history at the compaction revision must be kept for watches";
  for (Revision revision = 5; revision <= 9; ++revision)
    EXPECT_EQ(store.Get("a", revision)[0].value, absl::StrCat(revision));
}

TEST(CompactionTest, KeepsHistoryRecordAtCompactRevision) {
  Store store;
  store.Put("a", "1");
  store.Put("a", "2");
  ASSERT_EQ(store.Compact(3), Error::kNone);
  ASSERT_TRUE(store.engine().Flush().ok());
  ASSERT_TRUE(store.machine().DurableAppliedSlot().ok());
  ASSERT_TRUE(store.engine().Flush().ok());
  EXPECT_EQ(store.CountRecords(storage::Column::kHistory), 1u);
  store.Reopen();
  EXPECT_EQ(store.Put("a", "3").revision, 4);
  EXPECT_EQ(Text(store.Get("a", 3)[0]), "a=2@3/c2/v2/l0");
}

TEST(CompactionTest, GarbageCollectsDeletedKeysInBatchesWithoutAffectingReads) {
  constexpr int kNumCompactedKeys = 5000;
  Store store;
  TxnRequest puts;
  for (int i = 0; i < kNumCompactedKeys; ++i) {
    puts.success.emplace_back(PutRequest{.key = absl::StrCat("k", i), .value = "v"});
  }
  store.Apply(puts);
  store.Delete("k", "l");  // revision 3
  const auto count_current_records = [&] { return store.CountRecords(storage::Column::kCurrent); };
  ASSERT_EQ(store.Compact(2), Error::kNone);
  store.SweepAll();
  EXPECT_EQ(count_current_records(), 5000u)
      << "keys deleted after the compaction revision are still needed";
  EXPECT_EQ(store.Range({.key = "k", .range_end = "l", .revision = 2}).count, kNumCompactedKeys);

  ASSERT_EQ(store.Compact(3), Error::kNone);
  const uint32_t hash = *store.machine().Hash();
  const auto view = store.machine().View();
  for (size_t remaining_record_count = count_current_records(); remaining_record_count > 0;
       remaining_record_count = count_current_records()) {
    ASSERT_TRUE(store.machine().Sweep().ok());
    ASSERT_LT(count_current_records(), remaining_record_count);
    ASSERT_LE(remaining_record_count - count_current_records(), 1024u);
    ASSERT_EQ(*store.machine().Hash(), hash);
    ASSERT_EQ(store.Range({.key = "k", .range_end = "l"}).count, 0);
  }
  EXPECT_NE(view, store.machine().View())
      << "the view must be replaced, or it would keep the erased records alive";
}

TEST(CompactionTest, DoesNotGarbageCollectRecreatedKey) {
  Store store;
  store.Put("a", "1");
  store.Delete("a");
  store.Put("a", "2");
  ASSERT_EQ(store.Compact(4), Error::kNone);
  store.SweepAll();
  EXPECT_EQ(Text(store.Get("a")[0]), "a=2@4/c4/v1/l0");
}

TEST(CompactionTest, GarbageCollectsKeyWhenPutDeleteAndCompactShareOneSlot) {
  Store store;
  const std::string put = EncodeCommand(PutRequest{.key = "a", .value = "1"});
  const std::string del = EncodeCommand(DeleteRangeRequest{.key = "a"});
  const std::string compact = EncodeCommand(CompactRequest{.revision = 3});
  store.ApplyEncoded({put, del, compact});
  store.SweepAll();
  EXPECT_EQ(store.CountRecords(storage::Column::kCurrent), 0u);
}

// In RocksDB, dropping history also removes it from existing snapshots.
TEST(CompactionTest, KeepsHistoryWhileOlderViewExists) {
  Store store;
  for (int i = 2; i <= 9; ++i) store.Put("a", absl::StrCat(i));
  ASSERT_EQ(store.Compact(4), Error::kNone);
  auto view = store.machine().View();
  ASSERT_EQ(store.Compact(8), Error::kNone);
  ASSERT_TRUE(store.engine().Flush().ok());
  ASSERT_TRUE(store.machine().DurableAppliedSlot().ok());
  EXPECT_EQ(store.CountRecords(storage::Column::kHistory), 6u);
  EXPECT_EQ(store.machine().min_viewed_compact_revision(), 4);
  view.reset();
  ASSERT_TRUE(store.machine().DurableAppliedSlot().ok());
  EXPECT_EQ(store.CountRecords(storage::Column::kHistory), 2u);
}

TEST(CompactionTest, ReportsMissingHistoryAsCorruption) {
  Store store;
  for (int i = 2; i <= 9; ++i) store.Put("a", absl::StrCat(i));
  auto batch = store.engine().NewBatch();
  batch->Delete(storage::Column::kHistory, HistoryKey({7, 0}, "a"));
  ASSERT_TRUE(store.engine().Write(*batch).ok());
  EXPECT_EQ(store.TryRange({.key = "a", .revision = 6}).error_or(Error::kNone), Error::kUnreadable);
}

}  // namespace
}  // namespace synod::kv
