#include "services/group/leader/leader_tasks.h"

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
constexpr Ballot kFirst{1, NodeId(1)};
constexpr Ballot kLater{3, NodeId(1)};

class LeaderTasksTest : public ::testing::Test {
 protected:
  LeaderTasksTest() {
    tasks_.RunEvery(kInterval,
                    [this](const paxos::ReplicaStatus& status, std::function<void()> done) {
                      run_ballots_.push_back(status.leader_ballot);
                      done_ = std::move(done);
                    });
    tasks_.Start();
  }

  void BecomeLeader(Ballot ballot, bool serves = true) {
    paxos::ReplicaStatus status;
    status.leader_ballot = ballot;
    status.leader_serving = serves;
    tasks_.OnStatus(status);
  }

  void AdvanceTime(absl::Duration time) {
    clock_.Advance(time);
    tasks_.RunAfter(absl::ZeroDuration(), [] {});  // Wake the worker.
    workers_.Run();
  }

  testing::ManualClock clock_;
  testing::ManualWorkers workers_;
  LeaderTasks tasks_{&clock_, workers_.New(Task::kLead)};
  std::vector<Ballot> run_ballots_;
  std::function<void()> done_;
};

TEST_F(LeaderTasksTest, RunsOnlyOnServingLeader) {
  BecomeLeader(kFirst, /*serves=*/false);
  AdvanceTime(kInterval);
  EXPECT_THAT(run_ballots_, IsEmpty());
  EXPECT_FALSE(tasks_.IsLeaderAt(kFirst));
  BecomeLeader(kFirst);
  AdvanceTime(kInterval);
  EXPECT_THAT(run_ballots_, ElementsAre(kFirst));
  EXPECT_TRUE(tasks_.IsLeaderAt(kFirst));
  BecomeLeader(kLater);
  EXPECT_FALSE(tasks_.IsLeaderAt(kFirst)) << "the old ballot stays invalid after reelection";
}

TEST_F(LeaderTasksTest, ReschedulesOneIntervalAfterCompletion) {
  BecomeLeader(kFirst);
  AdvanceTime(kInterval);
  AdvanceTime(5 * kInterval);
  EXPECT_EQ(run_ballots_.size(), 1u);
  done_();
  AdvanceTime(kInterval - absl::Nanoseconds(1));
  EXPECT_EQ(run_ballots_.size(), 1u);
  AdvanceTime(absl::Nanoseconds(1));
  EXPECT_EQ(run_ballots_.size(), 2u);
}

TEST_F(LeaderTasksTest, ShutdownRunsScheduledWorkAndRejectsNewWork) {
  BecomeLeader(kFirst);
  int runs = 0;
  EXPECT_TRUE(tasks_.RunAfter(absl::Hours(1), [&] { ++runs; }));
  tasks_.Shutdown();
  EXPECT_EQ(runs, 1);
  EXPECT_FALSE(tasks_.RunAfter(absl::ZeroDuration(), [&] { ++runs; }));
  EXPECT_FALSE(tasks_.IsLeaderAt(kFirst));
  AdvanceTime(2 * kInterval);
  EXPECT_EQ(runs, 1);
  EXPECT_THAT(run_ballots_, IsEmpty());
}

}  // namespace
}  // namespace synod::group
