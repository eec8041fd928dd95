#include "services/replication/group/pipeline/leader_tasks.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <functional>
#include <utility>
#include <vector>

#include "tests/support/manual_clock.h"
#include "tests/support/manual_workers.h"

namespace synod::group {
namespace {

using paxos::Ballot;
using ::testing::ElementsAre;
using ::testing::IsEmpty;

constexpr absl::Duration kInterval = absl::Seconds(1);
constexpr Ballot kFirstBallot{1, NodeId(1)};
constexpr Ballot kLaterBallot{3, NodeId(1)};

class LeaderTasksTest : public ::testing::Test {
 protected:
  LeaderTasksTest() {
    tasks_.RunEvery(kInterval,
                    [this](const paxos::ReplicaStatus& status, std::function<void()> done) {
                      ballots_seen_by_task_.push_back(status.leader_ballot);
                      done_callback_ = std::move(done);
                    });
    tasks_.Start();
  }

  void BecomeLeader(Ballot ballot, bool is_serving = true) {
    paxos::ReplicaStatus status;
    status.leader_ballot = ballot;
    status.leader_serving = is_serving;
    tasks_.OnStatus(status);
  }

  void AdvanceTime(absl::Duration duration) {
    clock_.Advance(duration);
    tasks_.RunAfter(absl::ZeroDuration(), [] {});  // Wake the worker.
    workers_.Run();
  }

  testing::ManualClock clock_;
  testing::ManualWorkers workers_;
  LeaderTasks tasks_{&clock_, workers_.New(WorkerKind::kLeaderTasks)};
  std::vector<Ballot> ballots_seen_by_task_;
  std::function<void()> done_callback_;
};

TEST_F(LeaderTasksTest, RunsTaskOnlyWhileLeaderIsReadyToServe) {
  BecomeLeader(kFirstBallot, /*is_serving=*/false);
  AdvanceTime(kInterval);
  EXPECT_THAT(ballots_seen_by_task_, IsEmpty());
  EXPECT_FALSE(tasks_.IsLeaderAt(kFirstBallot));
  BecomeLeader(kFirstBallot);
  AdvanceTime(kInterval);
  EXPECT_THAT(ballots_seen_by_task_, ElementsAre(kFirstBallot));
  EXPECT_TRUE(tasks_.IsLeaderAt(kFirstBallot));
  BecomeLeader(kLaterBallot);
  EXPECT_FALSE(tasks_.IsLeaderAt(kFirstBallot))
      << "reelection must not make the old ballot valid again";
}

TEST_F(LeaderTasksTest, ReschedulesOneIntervalAfterCompletion) {
  BecomeLeader(kFirstBallot);
  AdvanceTime(kInterval);
  AdvanceTime(5 * kInterval);
  EXPECT_EQ(ballots_seen_by_task_.size(), 1u);
  done_callback_();
  AdvanceTime(kInterval - absl::Nanoseconds(1));
  EXPECT_EQ(ballots_seen_by_task_.size(), 1u);
  AdvanceTime(absl::Nanoseconds(1));
  EXPECT_EQ(ballots_seen_by_task_.size(), 2u);
}

TEST_F(LeaderTasksTest, ShutdownRunsScheduledWorkAndRejectsNewWork) {
  BecomeLeader(kFirstBallot);
  int run_count = 0;
  EXPECT_TRUE(tasks_.RunAfter(absl::Hours(1), [&] { ++run_count; }));
  tasks_.Shutdown();
  EXPECT_EQ(run_count, 1);
  EXPECT_FALSE(tasks_.RunAfter(absl::ZeroDuration(), [&] { ++run_count; }));
  EXPECT_FALSE(tasks_.IsLeaderAt(kFirstBallot));
  AdvanceTime(2 * kInterval);
  EXPECT_EQ(run_count, 1);
  EXPECT_THAT(ballots_seen_by_task_, IsEmpty());
}

}  // namespace
}  // namespace synod::group
