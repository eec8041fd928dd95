#include "services/replication/cluster/maintenance/time_marker.h"

#include "gtest/gtest.h"
#include "tests/support/manual_clock.h"
#include "tests/unit/store/kv/support/store.h"

namespace synod::cluster {
namespace {

class TimeMarkerTest : public ::testing::Test {
 protected:
  // Returns the mark that was applied, if any.
  std::optional<kv::TimeMark> PollAfter(int milliseconds) {
    clock_.Advance(absl::Milliseconds(milliseconds));
    const auto request = marker_.Poll(*store_.machine().View());
    if (!request) return std::nullopt;
    EXPECT_EQ(store_.Apply(*request, {.ballot_round = 1}).error, kv::Error::kNone);
    return request->mark;
  }
  int64_t now() const { return absl::ToUnixMillis(clock_.Wall()); }

  testing::ManualClock clock_;
  kv::Store store_;
  TimeMarker marker_{absl::Seconds(1), &clock_};
};

TEST_F(TimeMarkerTest, MarksIdleStoreOnceAcrossLeaders) {
  EXPECT_TRUE(PollAfter(0));
  EXPECT_FALSE(PollAfter(5000));
  EXPECT_FALSE(TimeMarker(absl::Seconds(1), &clock_).Poll(*store_.machine().View()));
}

TEST_F(TimeMarkerTest, MarksBurstPromptlyAndThenOncePerInterval) {
  PollAfter(0);
  PollAfter(5000);
  const int64_t start = now();
  store_.Put("k", "1");
  EXPECT_EQ(PollAfter(100), (kv::TimeMark{2, start + 100, 1, start}));
  for (int i = 1; i < TimeMarker::kMaxBurst; ++i) {
    store_.Put("k", "2");
    EXPECT_TRUE(PollAfter(0));
  }
  for (int i = 0; i < 3; ++i) {
    const kv::Revision revision = store_.Put("k", "3").revision;
    const int64_t previous = now();
    EXPECT_FALSE(PollAfter(900));
    EXPECT_EQ(PollAfter(100), (kv::TimeMark{revision, previous + 1000, revision - 1, previous}));
  }
}

TEST_F(TimeMarkerTest, ReplacesLostMark) {
  ASSERT_TRUE(marker_.Poll(*store_.machine().View()));
  EXPECT_TRUE(PollAfter(1000));
}

TEST_F(TimeMarkerTest, BoundsIndex) {
  for (size_t i = 0; i < TimeMarker::kMaxMarks + 3 * TimeMarker::kMarksPerThinning; ++i) {
    const kv::Revision revision = store_.Put("k", "").revision;
    if (i < TimeMarker::kMaxMarks) {
      store_.Apply(kv::MarkTimeRequest{{revision, revision}}, {.ballot_round = 1});
    } else {
      ASSERT_TRUE(PollAfter(1000));
    }
  }
  EXPECT_EQ(store_.CountRecords(storage::Column::kMeta, "kv.time."),
            TimeMarker::kMaxMarks + TimeMarker::kMarksPerThinning);
}

}  // namespace
}  // namespace synod::cluster
