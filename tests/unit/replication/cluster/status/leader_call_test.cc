#include "services/replication/cluster/status/leader_call.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <memory>
#include <vector>

#include "tests/support/manual_clock.h"
#include "tests/support/manual_workers.h"

namespace synod::cluster {
namespace {

using group::Failure;
using ::testing::ElementsAre;
using ::testing::IsEmpty;

// A LeaderCall is a request that must run on the leader. This one only records whether it was run
// locally, forwarded, or failed. Tests trigger retries explicitly with RetryLater().
struct RecordingLeaderCall final : LeaderCall {
  using LeaderCall::LeaderCall;

  void RunAsLeader() override { ++local_run_count; }
  void ForwardTo(NodeId leader) override { forward_targets.push_back(leader); }
  void Fail(Failure failure) override { failures.push_back(failure); }

  int local_run_count = 0;
  std::vector<NodeId> forward_targets;
  std::vector<Failure> failures;
};

// The call runs on member 1, with a timeout of 125 ms and a maximum retry delay of 40 ms.
class LeaderCallTest : public ::testing::Test {
 protected:
  LeaderCallTest() { tasks_.Start(); }

  static NodeStatus InitialStatus() {
    NodeStatus status;
    status.self = NodeId(1);
    return status;
  }

  void SetLeader(NodeId leader, bool serving = false) {
    paxos::ReplicaStatus status;
    status.leader = leader;
    status.leader_serving = serving;
    status_cache_.Publish(status, clock_.Monotonic());
  }

  void AdvanceTime(absl::Duration duration) {
    clock_.Advance(duration);
    workers_.Run();
  }

  // Advances time until the call is forwarded again, and returns the delay in milliseconds.
  int64_t MillisecondsUntilForwarded() {
    call_->forward_targets.clear();
    int64_t elapsed_ms = 0;
    for (; call_->forward_targets.empty() && elapsed_ms < 1000; ++elapsed_ms) {
      AdvanceTime(absl::Milliseconds(1));
    }
    return elapsed_ms;
  }

  testing::ManualClock clock_;
  testing::ManualWorkers workers_{&clock_};
  group::LeaderTasks tasks_{&clock_, workers_.New(group::WorkerKind::kLeaderTasks)};
  StatusCache status_cache_{InitialStatus()};
  const std::shared_ptr<RecordingLeaderCall> call_ = std::make_shared<RecordingLeaderCall>(
      LeaderCall::Deps{&tasks_, &status_cache_, &clock_},
      clock_.Monotonic() + absl::Milliseconds(125), absl::Milliseconds(40));
};

TEST_F(LeaderCallTest, RunsLocallyOnLeader) {
  SetLeader(NodeId(1), /*serving=*/true);
  call_->Attempt();
  EXPECT_EQ(call_->local_run_count, 1);
  EXPECT_THAT(call_->forward_targets, IsEmpty());
}

TEST_F(LeaderCallTest, FollowerForwardsToLeader) {
  SetLeader(NodeId(2));
  call_->Attempt();
  EXPECT_EQ(call_->local_run_count, 0);
  EXPECT_THAT(call_->forward_targets, ElementsAre(NodeId(2)));
}

TEST_F(LeaderCallTest, WaitsUntilNewLeaderIsReadyToServe) {
  SetLeader(NodeId(1), /*serving=*/false);
  call_->Attempt();
  EXPECT_EQ(call_->local_run_count, 0);
  SetLeader(NodeId(1), /*serving=*/true);
  AdvanceTime(LeaderCall::kMinRetryDelay);
  EXPECT_EQ(call_->local_run_count, 1);
  EXPECT_THAT(call_->forward_targets, IsEmpty());
  EXPECT_THAT(call_->failures, IsEmpty());
}

TEST_F(LeaderCallTest, RetriesWithBackoffUntilDeadline) {
  SetLeader(NodeId(2));
  // The delay doubles until it reaches the maximum. The last delay is shortened so that it ends at
  // the deadline.
  for (const int64_t delay_ms : {10, 20, 40, 40, 15}) {
    call_->RetryLater(Failure::kSuperseded);
    EXPECT_EQ(MillisecondsUntilForwarded(), delay_ms);
  }
  EXPECT_THAT(call_->failures, IsEmpty());
  call_->RetryLater(Failure::kSuperseded);
  EXPECT_THAT(call_->failures, ElementsAre(Failure::kSuperseded));
}

TEST_F(LeaderCallTest, FailsAtDeadlineWithoutLeader) {
  call_->Attempt();
  AdvanceTime(absl::Milliseconds(124));
  EXPECT_THAT(call_->failures, IsEmpty());
  AdvanceTime(absl::Milliseconds(1));
  EXPECT_THAT(call_->failures, ElementsAre(Failure::kNoLeader));
}

TEST_F(LeaderCallTest, ShutdownFailsWaitingCall) {
  call_->Attempt();
  EXPECT_THAT(call_->failures, IsEmpty());
  tasks_.Shutdown();
  EXPECT_THAT(call_->failures, ElementsAre(Failure::kStopped));
}

}  // namespace
}  // namespace synod::cluster
