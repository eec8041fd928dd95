#include "services/replication/group/requests/read_batcher.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>
#include <optional>

#include "tests/support/manual_workers.h"
#include "tests/support/time_points.h"

namespace synod::group {
namespace {

using AddResult = ReadBatcher::AddResult;

class ReadBatcherTest : public ::testing::Test {
 protected:
  AddResult Add(int id, MonotonicTime deadline = AtSecond(10)) {
    ReadCallback done = [this, id](Failure failure) {
      EXPECT_TRUE(completed_reads_.emplace(id, failure).second) << id << " completed twice";
    };
    return batcher_.Add(deadline, done);
  }

  void SetUp() override { completions_.Start(); }

  // Returns the reads that have completed since the last call.
  std::map<int, Failure> TakeCompleted() {
    workers_.Run();
    return std::exchange(completed_reads_, {});
  }

  void RunRounds(int count, absl::Duration round_trip) {
    for (int i = 0; i < count; ++i) {
      Add(0);
      const auto round = batcher_.StartRound(now_);
      now_ += round_trip;
      batcher_.OnConfirmed(*round, Slot(1), now_);
      TakeCompleted();
    }
  }

  MonotonicTime now_ = AtSecond(0);
  testing::ManualWorkers workers_;
  CompletionPool completions_{workers_, 1};
  ReadBatcher batcher_{/*max_reads=*/4, /*applied=*/Slot(10), &completions_};
  std::map<int, Failure> completed_reads_;
};

using CompletedReads = std::map<int, Failure>;
constexpr auto kOk = Failure::kNone;

TEST_F(ReadBatcherTest, BatchesReadsIntoOneRound) {
  EXPECT_EQ(Add(1), AddResult::kNeedsNewRound);
  EXPECT_EQ(Add(2), AddResult::kJoined);
  const auto round = batcher_.StartRound(now_);
  ASSERT_TRUE(round);
  batcher_.OnConfirmed(*round, Slot(10), now_);
  EXPECT_EQ(TakeCompleted(), (CompletedReads{{1, kOk}, {2, kOk}}));
  EXPECT_EQ(batcher_.size(), 0u);
}

TEST_F(ReadBatcherTest, InlineCallbackNeedsNoWorkerAndRunsWithoutLock) {
  std::optional<Failure> outcome;
  ReadCallback done = [&](Failure failure) {
    outcome = failure;
    EXPECT_EQ(batcher_.size(), 0u);
  };
  batcher_.Add(AtSecond(10), done, nullptr, ReadBatcher::Dispatch::kInline);
  Add(1);
  batcher_.OnConfirmed(*batcher_.StartRound(now_), Slot(11), now_);
  EXPECT_EQ(outcome, std::nullopt);
  batcher_.OnApplied(Slot(11));
  EXPECT_EQ(outcome, kOk);
  EXPECT_TRUE(completed_reads_.empty());
  EXPECT_EQ(TakeCompleted(), (CompletedReads{{1, kOk}}));
}

// In each round, the leader confirms that it is still the leader. A read is linearizable only if
// its round starts after the read arrives (Ongaro 2014, section 6.4).
TEST_F(ReadBatcherTest, ReadThatArrivesDuringRoundWaitsForNextRound) {
  Add(1);
  const auto first = batcher_.StartRound(now_);
  EXPECT_EQ(Add(2), AddResult::kJoined);
  EXPECT_EQ(batcher_.StartRound(now_), std::nullopt) << "only one round may be in flight";
  batcher_.OnConfirmed(*first, Slot(10), now_);
  EXPECT_EQ(TakeCompleted(), (CompletedReads{{1, kOk}}));
  const auto second = batcher_.StartRound(now_);
  ASSERT_TRUE(second);
  EXPECT_NE(*second, *first);
  batcher_.OnConfirmed(*second, Slot(10), now_);
  EXPECT_EQ(TakeCompleted(), (CompletedReads{{2, kOk}}));
}

TEST_F(ReadBatcherTest, OverlapsRoundsOnSlowLinks) {
  RunRounds(10, absl::Milliseconds(20));
  Add(1);
  const uint64_t first = batcher_.StartRound(now_).value();
  for (const int id : {2, 3}) {
    EXPECT_EQ(Add(id), AddResult::kNeedsNewRound);
    EXPECT_FALSE(batcher_.StartRound(now_));
    ASSERT_LT(batcher_.NextOverlapTime() - now_, absl::Milliseconds(2));
    now_ = batcher_.NextOverlapTime();
    ASSERT_TRUE(batcher_.StartRound(now_));
  }
  batcher_.OnConfirmed(first + 1, Slot(1), now_);
  EXPECT_EQ(TakeCompleted(), (CompletedReads{{1, kOk}, {2, kOk}}));
  batcher_.OnConfirmed(first, Slot(1), now_);
  EXPECT_EQ(TakeCompleted(), CompletedReads{});
}

TEST_F(ReadBatcherTest, OccasionalSlowRoundDoesNotCauseOverlap) {
  RunRounds(10, absl::Milliseconds(20));
  RunRounds(1, absl::Microseconds(200));
  RunRounds(1, absl::Milliseconds(10));
  Add(1);
  batcher_.StartRound(now_);
  EXPECT_EQ(Add(2), AddResult::kJoined);
  EXPECT_FALSE(batcher_.StartRound(now_ + absl::Seconds(1)));
}

TEST_F(ReadBatcherTest, RejectedOverlappingRoundIsNotRetriedInBusyLoop) {
  RunRounds(10, absl::Milliseconds(20));
  Add(1);
  batcher_.StartRound(now_);
  Add(2);
  batcher_.RequeueRound(batcher_.StartRound(batcher_.NextOverlapTime()).value());
  EXPECT_EQ(batcher_.NextOverlapTime(), MonotonicTime::InfiniteFuture());
}

TEST_F(ReadBatcherTest, WaitsUntilSlotIsApplied) {
  Add(1);
  batcher_.OnConfirmed(*batcher_.StartRound(now_), Slot(12), now_);
  EXPECT_EQ(TakeCompleted(), CompletedReads{});
  batcher_.OnApplied(Slot(11));
  EXPECT_EQ(TakeCompleted(), CompletedReads{});
  batcher_.OnApplied(Slot(13));
  EXPECT_EQ(TakeCompleted(), (CompletedReads{{1, kOk}}));
}

TEST_F(ReadBatcherTest, IgnoresStaleRounds) {
  Add(1);
  const auto failed_round = batcher_.StartRound(now_);
  batcher_.FailUnconfirmed(Failure::kNoLeader);
  EXPECT_EQ(TakeCompleted(), (CompletedReads{{1, Failure::kNoLeader}}));
  Add(2);
  batcher_.OnConfirmed(*failed_round, Slot(1), now_);
  EXPECT_EQ(TakeCompleted(), CompletedReads{});
  const auto round = batcher_.StartRound(now_);
  batcher_.OnConfirmed(*failed_round, Slot(1), now_);
  EXPECT_EQ(TakeCompleted(), CompletedReads{}) << "a stale round must not confirm a later read";
  batcher_.OnConfirmed(*round, Slot(1), now_);
  EXPECT_EQ(TakeCompleted(), (CompletedReads{{2, kOk}}));
}

TEST_F(ReadBatcherTest, RequeuedReadsShareNextRoundWithNewReads) {
  Add(1);
  batcher_.RequeueRound(*batcher_.StartRound(now_));
  EXPECT_EQ(Add(2), AddResult::kJoined);
  batcher_.OnConfirmed(*batcher_.StartRound(now_), Slot(1), now_);
  EXPECT_EQ(TakeCompleted(), (CompletedReads{{1, kOk}, {2, kOk}}));
}

TEST_F(ReadBatcherTest, ExpiresQueuedInFlightAndConfirmedReads) {
  Add(1, AtSecond(1));
  batcher_.OnConfirmed(*batcher_.StartRound(now_), Slot(99), now_);
  Add(2, AtSecond(1));
  const auto round = batcher_.StartRound(now_);
  Add(3, AtSecond(1));
  Add(4, AtSecond(2));
  batcher_.Expire(AtMillisecond(999));
  EXPECT_EQ(TakeCompleted(), CompletedReads{});
  batcher_.Expire(AtSecond(1));
  EXPECT_EQ(TakeCompleted(),
            (CompletedReads{
                {1, Failure::kTimeoutNotApplied}, {2, Failure::kTimeout}, {3, Failure::kTimeout}}));
  EXPECT_EQ(batcher_.size(), 1u);
  batcher_.OnConfirmed(*round, Slot(1), now_);
  batcher_.OnApplied(Slot(99));
  EXPECT_EQ(TakeCompleted(), CompletedReads{});
  batcher_.Expire(AtSecond(2));
  EXPECT_EQ(TakeCompleted(), (CompletedReads{{4, Failure::kTimeout}}));
}

TEST_F(ReadBatcherTest, RejectsReadsOverLimitAndFailsPendingReads) {
  Add(1);
  batcher_.OnConfirmed(*batcher_.StartRound(now_), Slot(99), now_);
  Add(2);
  batcher_.StartRound(now_);
  Add(3);
  Add(4);
  EXPECT_EQ(Add(5), AddResult::kFull);
  batcher_.FailUnconfirmed(Failure::kNoLeader);
  EXPECT_EQ(TakeCompleted().size(), 3u)
      << "the confirmed read must keep waiting for its slot to be applied";
  batcher_.FailAll(Failure::kStopped);
  EXPECT_EQ(TakeCompleted(), (CompletedReads{{1, Failure::kStopped}}));
  EXPECT_EQ(batcher_.size(), 0u);
}

}  // namespace
}  // namespace synod::group
