// See also random_moves_test.cc, which compares the feed with a model in every phase of a move.
#include "services/store/kv/change_feed.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "tests/unit/store/kv/support/sharded_stores.h"

namespace synod::kv {
namespace {

class ChangeFeedTest : public ShardedStoresTest {
 protected:
  ChangeFeedTest() { EnableCompactionGrace(); }

  static void PutKeys(ReplicatedStore& shard, int count) {
    for (int i = 0; i < count; ++i) shard.Apply(PutRequest{absl::StrCat("a", i), "value"});
  }

  // Sets `changes_` and `page_count_`.
  Error ReadAfter(Revision revision, size_t max_bytes = 1000) {
    SyncAll();
    changes_.clear();
    store::v1::ChangeCursor cursor;
    cursor.set_revision(revision);
    for (page_count_ = 0; cursor.revision() < root_.revision(); ++page_count_) {
      if (const Error error = ReadChanges(cursor, max_bytes, changes_); error != Error::kNone)
        return error;
    }
    return Error::kNone;
  }

  void CollectGarbage() {
    for (const auto& replica : root_.replicas) {
      replica->SweepAll();
      ASSERT_TRUE(replica->engine().Flush().ok());
      ASSERT_TRUE(replica->machine().DurableAppliedSlot().ok());
    }
  }

  std::vector<std::string> changes_;
  int page_count_ = 0;
};

TEST_F(ChangeFeedTest, SplitsLargeDeleteAcrossPagesAndReplicas) {
  FinishMove(StartCopy("a", "s1"));
  PutKeys(s1_, 100);
  const Revision start = s1_.revision();
  s1_.Apply(DeleteRangeRequest{"a", "b"});
  ASSERT_EQ(ReadAfter(start, 1 << 20), Error::kNone);
  const std::vector<std::string> whole = changes_;
  ASSERT_EQ(ReadAfter(start, 0), Error::kNone);
  EXPECT_EQ(changes_, whole);
  EXPECT_EQ(page_count_, 100);
}

TEST_F(ChangeFeedTest, EndsPageAmongKeysThatWereAlreadyDead) {
  root_.replicas[1]->options().max_bucket_keys = 6;
  root_.Restart();
  PutKeys(root_, 2000);
  root_.Apply(DeleteRangeRequest{"a", "b"});
  root_.Apply(PutRequest{"a8", "value"});
  root_.Apply(DeleteRangeRequest{"a", "b"});
  ASSERT_EQ(ReadAfter(root_.revision() - 1), Error::kNone);
  EXPECT_EQ(changes_.size(), 1u);
  EXPECT_GT(page_count_, 1);
}

TEST_F(ChangeFeedTest, ReadsCompactedChangesOnlyDuringGracePeriod) {
  for (int round = 0; round < 3; ++round) {
    PutKeys(root_, 50);
    root_.Apply(DeleteRangeRequest{"a", "b"});
    root_.Apply(CompactRequest{root_.revision()});
    CollectGarbage();
  }
  ASSERT_EQ(ReadAfter(1), Error::kNone);
  EXPECT_EQ(changes_.size(), 300u);
  clock_.Advance(absl::Seconds(1));
  CollectGarbage();
  EXPECT_EQ(ReadAfter(1), Error::kCompacted);
}

TEST_F(ChangeFeedTest, DefragmentationShortensGracePeriodToOneSecond) {
  for (const auto& replica : root_.replicas) replica->options().compaction_grace = absl::Hours(1);
  root_.Restart();
  PutKeys(root_, 50);
  root_.Apply(DeleteRangeRequest{"a", "b"});
  root_.Apply(CompactRequest{root_.revision()});
  for (const auto& replica : root_.replicas) replica->machine().SetDefragmenting(true);
  CollectGarbage();
  ASSERT_EQ(ReadAfter(1), Error::kNone);
  EXPECT_EQ(changes_.size(), 100u);
  clock_.Advance(absl::Seconds(1));
  CollectGarbage();
  EXPECT_EQ(root_.replicas[0]->machine().min_viewed_compact_revision(), root_.revision());
}

TEST_F(ChangeFeedTest, SurvivesPurgeButNotRemovalOfPreviousOwner) {
  PurgeAndSettle(FinishMove(StartCopy("a", "s1")));
  const Revision start = s1_.revision();
  PutKeys(s1_, 10);
  PurgeAndSettle(FinishMove(StartCopy("a", "root")));
  ASSERT_EQ(ReadAfter(start), Error::kNone);
  EXPECT_EQ(changes_.size(), 10u);
  map_.mutable_shards()->DeleteSubrange(1, 1);
  Publish();
  EXPECT_EQ(ReadAfter(start), Error::kCompacted);
  EXPECT_EQ(ReadAfter(map_.final_revision()), Error::kNone);
}

TEST_F(ChangeFeedTest, DatesRevisionsOnlyByShardsThatChangedKeys) {
  SyncAll();
  const Revision start = root_.revision();
  PutKeys(root_, 22);
  SyncAll();
  const auto mark = [](ReplicatedStore& shard, TimeMark time) {
    shard.replicas[0]->Apply(MarkTimeRequest{time}, {.ballot_round = 1000});
  };
  mark(root_, {start, 50, start, 50});
  mark(root_, {start + 20, 100, start + 20, 100});
  mark(root_, {start + 21, 200, start + 20, 190});
  mark(s1_, {start + 22, 900, start, 890});
  shardpb::ChangePageRequest request;
  request.mutable_from()->set_revision(start + 19);
  request.set_last_revision(start + 22);
  request.set_max_bytes(1 << 20);
  std::vector<shardpb::ChangePage> pages;
  for (ReplicatedStore* shard : {&root_, &s1_}) {
    const auto page =
        ReadChangePage(*shard->replicas[0]->machine().View(), request, {[] { return false; }});
    ASSERT_TRUE(page.has_value());
    pages.push_back(*page);
  }
  store::v1::ChangesResponse response;
  response.set_time_ms(1000);
  MergeChangePages(pages, 1 << 20, response);
  std::string merged;
  for (const auto& time : response.marks())
    absl::StrAppend(&merged, time.revision() - start, "@", time.time_ms(), " ");
  EXPECT_EQ(merged, "20@100 21@200 22@1000 ");
  EXPECT_THAT(response.earliest_times_ms(), ::testing::ElementsAre(50, 190, 200));
}

}  // namespace
}  // namespace synod::kv
