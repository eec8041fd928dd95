// Tests ReadView::Changes(), which provides the change history for watches. See also
// reference_model_test.cc, which checks the history against the reference model. In the expected
// strings, "a=1@3/c2/v2/l0" means key a, value 1, mod revision 3, create revision 2, version 2 and
// lease 0. The text after "was" is the previous version of the key.
#include "services/store/kv/read/changes.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "services/store/kv/state_machine.h"
#include "tests/unit/store/kv/support/change_list.h"
#include "tests/unit/store/kv/support/store.h"

namespace synod::kv {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

class ChangesTest : public ::testing::Test {
 protected:
  std::vector<std::string> ChangesFrom(Revision revision) {
    ChangeList list;
    return ChangesFrom(revision, list);
  }
  std::vector<std::string> ChangesFrom(Revision revision, ChangeList& list) {
    const auto result = store_.machine().View()->Changes({{revision, 0}, {}}, list);
    error_ = result.error_or(Error::kNone);
    return list.changes;
  }

  void PurgeCompactedHistory() {
    ASSERT_TRUE(store_.engine().Flush().ok());
    ASSERT_TRUE(store_.machine().DurableAppliedSlot().ok());  // Also drops compacted history.
    store_.SweepAll();
  }

  Store store_{{.max_bucket_keys = 4}};
  Error error_ = Error::kNone;
};

TEST_F(ChangesTest, ReportsPutsAndDeletes) {
  store_.Put("a", "1");
  store_.Put("a", "2");
  store_.Delete("a");
  EXPECT_THAT(ChangesFrom(2),
              ElementsAre("put a=1@2/c2/v1/l0", "put a=2@3/c2/v2/l0 was a=1@2/c2/v1/l0",
                          "delete a=@4/c0/v0/l0 was a=2@3/c2/v2/l0"));
  ChangeList without_prev_kv;
  without_prev_kv.wants_prev_kv = false;
  EXPECT_THAT(ChangesFrom(3, without_prev_kv),
              ElementsAre("put a=2@3/c2/v2/l0", "delete a=@4/c0/v0/l0"));
  EXPECT_THAT(ChangesFrom(5), IsEmpty());
}

TEST_F(ChangesTest, BulkDeletedKeysAreReportedOnlyIfRequested) {
  TxnRequest puts;
  for (char key = 'a'; key <= 'z'; ++key) {
    puts.success.emplace_back(PutRequest{.key = std::string(1, key), .value = "v"});
  }
  store_.Apply(puts);
  store_.Delete("b", "y");  // revision 3
  ChangeList with_bulk_deletes;
  with_bulk_deletes.wants_prev_kv = false;
  const std::vector<std::string> deletes = ChangesFrom(3, with_bulk_deletes);
  ASSERT_EQ(deletes.size(), 23u);
  EXPECT_EQ(deletes.front(), "delete b=@3/c0/v0/l0");
  EXPECT_EQ(deletes.back(), "delete x=@3/c0/v0/l0");
  ChangeList without_bulk_deletes;
  without_bulk_deletes.wants_bulk_deletes = false;
  EXPECT_LT(ChangesFrom(3, without_bulk_deletes).size(), 10u)
      << "only keys in partially deleted buckets are reported";
}

// Regression test for etcd#18089. A delete at the compaction revision must be delivered before the
// put that follows it.
TEST_F(ChangesTest, KeepsChangesAtCompactRevision) {
  store_.Put("k", "1");
  store_.Put("k", "2");
  store_.Put("k", "3");
  store_.Delete("k");  // revision 5
  store_.Put("k", "4");
  ASSERT_EQ(store_.Compact(5), Error::kNone);
  PurgeCompactedHistory();
  EXPECT_THAT(ChangesFrom(5), ElementsAre("delete k=@5/c0/v0/l0", "put k=4@6/c6/v1/l0"));
  ChangesFrom(4);
  EXPECT_EQ(error_, Error::kCompacted);
  // Older revisions are also reported as compacted after a restart.
  ASSERT_TRUE(store_.engine().Flush().ok());
  store_.Reopen();
  ChangesFrom(4);
  EXPECT_EQ(error_, Error::kCompacted);
}

TEST_F(ChangesTest, OmitsPreviousVersionBelowCompactRevision) {
  store_.Put("k", "1");
  store_.Put("k", "2");
  store_.Put("k", "3");
  ASSERT_EQ(store_.Compact(3), Error::kNone);
  EXPECT_THAT(ChangesFrom(3),
              ElementsAre("put k=2@3/c2/v2/l0", "put k=3@4/c2/v3/l0 was k=2@3/c2/v2/l0"));
}

TEST_F(ChangesTest, CompactedHistoryIsReadableUntilDropped) {
  store_.Put("k", "1");
  store_.Put("k", "2");
  ASSERT_EQ(store_.Compact(3), Error::kNone);
  EXPECT_THAT(ChangesFrom(2), ElementsAre("put k=1@2/c2/v1/l0", "put k=2@3/c2/v2/l0"));
}

TEST_F(ChangesTest, GarbageCollectedHistoryReturnsCompactedError) {
  store_.Put("k", "1");
  store_.Delete("k");
  ASSERT_EQ(store_.Compact(3), Error::kNone);
  store_.machine().SetDefragmenting(true);
  store_.SweepAll();
  EXPECT_THAT(ChangesFrom(2), IsEmpty());
  EXPECT_EQ(error_, Error::kCompacted);
}

TEST_F(ChangesTest, IncludesLargeValues) {
  const std::string large_value(10'000, 'x');
  store_.Put("k", large_value);
  store_.Put("k", "small");
  EXPECT_THAT(ChangesFrom(2), ElementsAre(absl::StrCat("put k=", large_value, "@2/c2/v1/l0"),
                                          absl::StrCat("put k=small@3/c2/v2/l0 was k=", large_value,
                                                       "@2/c2/v1/l0")));
}

}  // namespace
}  // namespace synod::kv
