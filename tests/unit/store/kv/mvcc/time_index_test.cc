#include "services/store/kv/mvcc/time_index.h"

#include <algorithm>
#include <vector>

#include "gtest/gtest.h"
#include "tests/unit/store/kv/support/store.h"

namespace synod::kv {
namespace {

// The revisions are 1, 2, 3 and so on.
std::vector<TimeMark> MarksAtTimes(const std::vector<int64_t>& times) {
  std::vector<TimeMark> marks;
  for (const int64_t time : times)
    marks.push_back({std::ssize(marks) + 1, time, std::ssize(marks), time - 1});
  return marks;
}

TEST(TimeIndexTest, RejectsInvalidMarks) {
  const MarkTimeRequest request{{1, 10}};
  Store store;
  EXPECT_EQ(store.Apply(request).error, Error::kPermissionDenied);
  EXPECT_EQ(store.Apply(MarkTimeRequest{{2, 10}}, {.ballot_round = 1}).error,
            Error::kFutureRevision);
}

TEST(TimeIndexTest, RejectsMarkOfDeposedLeader) {
  const MarkTimeRequest request{{1, 10}};
  Store store;
  ASSERT_EQ(store.Apply(LeaseCheckpointRequest(), {.ballot_round = 2}).error, Error::kNone);
  EXPECT_EQ(store.Apply(request, {.ballot_round = 1}).error, Error::kLeaderChanged);
  EXPECT_EQ(store.Apply(request, {.ballot_round = 2}).error, Error::kNone);
  EXPECT_EQ(store.Apply(request, {.ballot_round = 3}).error, Error::kNone);
}

TEST(TimeIndexTest, MarksFullStoreWithoutNewRevision) {
  Store store;
  store.Apply(
      AlarmRequest{AlarmAction::kActivate, {.member = NodeId(1), .type = AlarmType::kNoSpace}});
  ASSERT_EQ(store.Put("k", "v").error, Error::kNoSpace);
  EXPECT_EQ(store.Apply(MarkTimeRequest{{1, 10}}, {.ballot_round = 1}).error, Error::kNone);
  EXPECT_EQ(store.revision(), 1);
}

TEST(TimeIndexTest, DistinguishesRollbackFromErasedMark) {
  Store store;
  const auto write_and_mark = [&](int64_t time_ms, std::vector<Revision> erased = {}) {
    store.Put("k", "v");
    store.Apply(
        MarkTimeRequest{{store.revision(), time_ms, store.revision() - 1, time_ms - 1}, erased},
        {.ballot_round = 1});
  };
  const auto call = [&](auto function, HistoryMark mark) {
    decltype(function(std::declval<const Versions&>(), mark)) result;
    EXPECT_EQ(store.machine().View()->ReadVersions({[] { return false; }},
                                                   [&](const Versions& versions) {
                                                     result = function(versions, mark);
                                                     return result.status();
                                                   }),
              Error::kNone);
    return result.value();
  };
  write_and_mark(900);  // This leader's clock is ahead.
  write_and_mark(100);
  const HistoryMark known = call(AdvanceHistoryMark, {});
  EXPECT_FALSE(call(WasRolledBack, known));
  EXPECT_TRUE(call(WasRolledBack, {known.revision, 50}));
  EXPECT_TRUE(call(WasRolledBack, {known.revision + 1, 900}));

  write_and_mark(1000, {known.revision});
  EXPECT_TRUE(call(WasRolledBack, known)) << "a small index loses no marks";
  for (size_t i = 0; i < kMaxTimeMarks / 2; ++i) write_and_mark(2000);
  EXPECT_FALSE(call(WasRolledBack, known));
  EXPECT_TRUE(call(WasRolledBack, {known.revision, 50}));
}

TEST(TimeIndexTest, IgnoresClockThatWasAhead) {
  const auto marks = MarksAtTimes({100, 9000, 9010, 130, 140});
  EXPECT_EQ(RevisionReachedBy(marks, 125, /*now_ms=*/150), 1);
  EXPECT_EQ(LastTimeAtRevision(marks, 1), 100);
  EXPECT_EQ(RevisionReachedBy(marks, 135, /*now_ms=*/150), 4);
}

TEST(TimeIndexTest, ExcludesLaterWritesAfterClockWentBack) {
  const auto marks = MarksAtTimes({100, 110, 5, 15, 140});
  EXPECT_EQ(RevisionReachedBy(marks, 50, /*now_ms=*/150), 0);
  EXPECT_EQ(RevisionReachedBy(marks, 105, /*now_ms=*/150), 1);
  EXPECT_EQ(RevisionReachedBy(marks, 145, /*now_ms=*/150), 5);
}

TEST(TimeIndexTest, ThinsWithAgeAndKeepsEndsOfBursts) {
  constexpr size_t kLimit = 256;
  constexpr Revision kEndOfBurst = 500;
  std::vector<TimeMark> marks;
  for (Revision revision = 1; revision <= 4000; ++revision) {
    marks.push_back({revision, 1000 * (revision + (revision > kEndOfBurst ? 600 : 0))});
    if (revision % 8 != 0) continue;
    for (const Revision erased : SelectMarksToErase(marks, kLimit, /*compact_revision=*/0))
      marks.erase(std::ranges::find(marks, erased, &TimeMark::revision));
  }
  ASSERT_EQ(marks.size(), kLimit);
  EXPECT_EQ(marks.front().revision, 1);
  for (size_t i = 1; i < marks.size(); ++i) {
    if (marks[i].revision == marks[i - 1].revision + 1) continue;
    EXPECT_LT(marks[i].time_ms - marks[i - 1].time_ms,
              (marks.back().time_ms - marks[i].time_ms) / 20);
  }
}

TEST(TimeIndexTest, ThinsCompactedMarksFirst) {
  const auto marks = MarksAtTimes({10, 20, 30, 31, 32, 100});
  EXPECT_EQ(SelectMarksToErase(marks, 5, /*compact_revision=*/0), std::vector<Revision>{4});
  EXPECT_EQ(SelectMarksToErase(marks, 5, /*compact_revision=*/3), std::vector<Revision>{2});
}

}  // namespace
}  // namespace synod::kv
