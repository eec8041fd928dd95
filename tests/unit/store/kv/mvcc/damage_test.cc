// Tests that the store reports damaged records and remains usable.
#include "services/store/kv/mvcc/damage.h"

#include <gtest/gtest.h>

#include <string>

#include "services/store/kv/metadata_reads.h"
#include "tests/unit/store/kv/support/store.h"

namespace synod::kv {
namespace {

class DamagedRecordTest : public ::testing::Test, private DamageHandler {
 protected:
  DamagedRecordTest() { store_.machine().SetDamageHandler(this); }

  void Overwrite(storage::Column column, absl::string_view key, absl::string_view bytes) {
    const auto batch = store_.engine().NewBatch();
    batch->Put(column, key, bytes);
    ASSERT_EQ(store_.engine().Write(*batch), absl::OkStatus());
  }

  int64_t CountDeadKeys() {
    return DeadKeysIn(*store_.machine().View(), {NulKey(), NulKey()}, /*is_historical=*/true);
  }

  Store store_{StateMachine::Options{.max_bucket_keys = 3}};
  int read_error_count_ = 0;

 private:
  absl::StatusOr<std::string> RepairValue(const DamagedValue& value, const storage::EngineReader&,
                                          bool) override {
    return LostValueError(value);
  }
  void OnReadError(const absl::Status&) override { ++read_error_count_; }
};

TEST_F(DamagedRecordTest, FailedSweepRestoresBucketsAndIsRepeated) {
  for (char key = 'a'; key <= 't'; ++key) store_.Put(std::string(1, key), "v");
  for (char key = 'a'; key <= 't'; ++key) store_.Delete(std::string(1, key));
  ASSERT_EQ(store_.Compact(store_.revision()), Error::kNone);
  const int64_t dead_keys = CountDeadKeys();
  ASSERT_GT(dead_keys, 0);

  // The sweep fails in the last bucket, after it has processed all others.
  std::string intact;
  ASSERT_TRUE(store_.engine().Get(storage::Column::kCurrent, "t", &intact).value());
  Overwrite(storage::Column::kCurrent, "t", "x");
  EXPECT_EQ(store_.SweepAll(), 1);
  EXPECT_EQ(read_error_count_, 1);

  Overwrite(storage::Column::kCurrent, "t", intact);
  store_.Put("z", "v");  // Publishes the buckets.
  EXPECT_EQ(CountDeadKeys(), dead_keys);
  for (int i = 0; i < 100; ++i) store_.SweepAll();  // Outlasts the pause after damage.
  EXPECT_EQ(CountDeadKeys(), 0);
  EXPECT_EQ(store_.CountRecords(storage::Column::kCurrent), 1u);
}

TEST_F(DamagedRecordTest, UnreadableViewDoesNotLookEmpty) {
  store_.Put("a", "v");
  Overwrite(storage::Column::kMeta, kStateKey, "x");
  store_.machine().SetDamageHandler(nullptr);  // Replaces the view.
  const auto view = store_.machine().View();
  EXPECT_FALSE(view->is_readable());
  EXPECT_EQ(view->revision(), 2);
  EXPECT_EQ(view->applied(), store_.machine().applied());
}

TEST_F(DamagedRecordTest, LastBackupReportsDamage) {
  Overwrite(storage::Column::kMeta, kLastBackupKey, "x");
  store_.Put("a", "v");  // Replaces the view.
  EXPECT_EQ(LastBackup(*store_.machine().View()).error_or(Error::kNone), Error::kUnreadable);
  EXPECT_EQ(read_error_count_, 1);
}

}  // namespace
}  // namespace synod::kv
