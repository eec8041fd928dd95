// Tests how a call waits for the cluster to recover, and when it moves to another backend.
#include <cstdint>
#include <memory>
#include <vector>

#include "balancer/policies/retry.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/unit/balancer/policies/backends.h"

namespace synod::balancer {
namespace {

class RetryWaitingTest : public ::testing::Test {
 protected:
  using Kind = FailedAttempt::Kind;
  using Remedy = FailedAttempt::Remedy;
  using Verdict = RetryState::Verdict;

  static constexpr absl::Duration kMaxWait = absl::Seconds(15);
  static constexpr FailedAttempt kNoLeader{.kind = Kind::kNotExecuted, .remedy = Remedy::kWait};

  // Backend a is the leader.
  static View HealthyView() {
    View view;
    view.policy = "round_robin";
    view.backends = ReadyBackends(3);
    view.leader_index = 0;
    view.leader_confirmed = true;
    return view;
  }

  Route RouteToLeader(MethodClass method_class) const {
    return {
        .view = view_, .backend = &view_->backends[0], .method_class = method_class, .error = ""};
  }
  Route PickForPut() { return call_.Pick(router_, "/etcdserverpb.KV/Put", now_); }
  Verdict FailAttempt(const FailedAttempt& failure) {
    return call_.OnFailure(failure, PickForPut(), budget_, now_);
  }

  const std::shared_ptr<const View> view_ = std::make_shared<View>(HealthyView());
  Router router_{view_, /*seed=*/1};
  RetryBudget budget_;
  MonotonicTime now_ = MonotonicTime::FromOrigin(absl::Hours(1));
  RetryState call_{{.idempotent = true, .max_wait = kMaxWait}, now_};
};

TEST_F(RetryWaitingTest, WaitsForLeaderUntilMaxWait) {
  EXPECT_EQ(FailAttempt(kNoLeader), Verdict::kWait);
  now_ += kMaxWait - absl::Milliseconds(1);
  EXPECT_EQ(FailAttempt(kNoLeader), Verdict::kWait);
  EXPECT_EQ(call_.NextWait(now_), absl::Milliseconds(1));
  now_ += absl::Milliseconds(1);
  EXPECT_EQ(FailAttempt(kNoLeader), Verdict::kFail);
}

TEST_F(RetryWaitingTest, WaitsAfterImmediateRetriesExceptForInternalErrors) {
  for (int i = 0; i < 3; ++i) EXPECT_EQ(FailAttempt({Kind::kUnprocessed}), Verdict::kRetry);
  EXPECT_EQ(FailAttempt({Kind::kUnprocessed}), Verdict::kWait);
  const FailedAttempt attempt{Kind::kNotExecuted, Remedy::kOtherBackend};
  for (int i = 0; i < 3; ++i) EXPECT_EQ(FailAttempt(attempt), Verdict::kRetry);
  EXPECT_EQ(FailAttempt(attempt), Verdict::kFail);
}

TEST_F(RetryWaitingTest, DamagedMemberDoesNotEndWaitForLeader) {
  for (int i = 0; i < 4; ++i) {
    EXPECT_EQ(FailAttempt({Kind::kNotExecuted, Remedy::kOtherBackend}), Verdict::kRetry);
    EXPECT_EQ(FailAttempt(kNoLeader), Verdict::kWait);
    call_.OnViewChanged();
  }
}

TEST_F(RetryWaitingTest, ExhaustedBudgetOnlyDelaysRetryAfterInternalError) {
  while (budget_.OnFailure()) continue;
  const FailedAttempt attempt{Kind::kNotExecuted, Remedy::kOtherBackend};
  for (int i = 0; i < 3; ++i) EXPECT_EQ(FailAttempt(attempt), Verdict::kWait);
  EXPECT_EQ(FailAttempt(attempt), Verdict::kFail);
}

TEST_F(RetryWaitingTest, BackoffDoublesUpToLimit) {
  std::vector<int64_t> waits_ms;
  for (int i = 0; i < 8; ++i) waits_ms.push_back(absl::ToInt64Milliseconds(call_.NextWait(now_)));
  EXPECT_THAT(waits_ms, ::testing::ElementsAre(10, 20, 40, 80, 160, 320, 500, 500));
}

TEST_F(RetryWaitingTest, StopsWaitingShortlyBeforeClientDeadline) {
  const auto wait_for_timeout = [&](absl::Duration timeout) {
    return RetryState({.max_wait = kMaxWait, .timeout = timeout}, now_).wait_deadline() - now_;
  };
  EXPECT_EQ(wait_for_timeout(absl::Seconds(1)), absl::Milliseconds(900));
  EXPECT_EQ(wait_for_timeout(absl::Seconds(5)), absl::Milliseconds(4750));
  EXPECT_EQ(wait_for_timeout(absl::Minutes(1)), kMaxWait);
}

TEST_F(RetryWaitingTest, ResetLimitsAllowsAnotherWaitButRemembersExecution) {
  FailAttempt({Kind::kConnectionLost});
  now_ += absl::Hours(1);
  EXPECT_FALSE(call_.CanWait(now_));
  call_.ResetLimits(now_);
  EXPECT_EQ(call_.wait_deadline(), now_ + kMaxWait);
  EXPECT_TRUE(call_.maybe_executed());
}

TEST_F(RetryWaitingTest, MovedCallAvoidsItsBackendUntilViewChanges) {
  call_.OnMoved(RouteToLeader(MethodClass::kWrite), /*is_sent=*/false);
  EXPECT_FALSE(call_.maybe_executed());
  EXPECT_NE(PickForPut().backend->name, "a");
  call_.OnViewChanged();
  EXPECT_EQ(PickForPut().backend->name, "a");
}

TEST_F(RetryWaitingTest, DrainingAndEjectionMoveOnlyStreams) {
  for (const BackendState state :
       {BackendState::kReady, BackendState::kConnecting, BackendState::kUnhealthy,
        BackendState::kDraining, BackendState::kEjected}) {
    SCOPED_TRACE(BackendStateName(state));
    View view = HealthyView();
    view.backends[0].state = state;
    const bool is_down = state == BackendState::kConnecting || state == BackendState::kUnhealthy;
    EXPECT_EQ(call_.ShouldMove(RouteToLeader(MethodClass::kRead), view, true), is_down);
    EXPECT_EQ(call_.ShouldMove(RouteToLeader(MethodClass::kWrite), view, true), is_down);
    EXPECT_EQ(call_.ShouldMove(RouteToLeader(MethodClass::kStream), view, true),
              state != BackendState::kReady);
  }
}

TEST_F(RetryWaitingTest, WriteLeavesReplacedLeaderOnlyIfThatIsSafe) {
  const Route write = RouteToLeader(MethodClass::kWrite);
  View view = HealthyView();
  view.leader_index = 1;
  EXPECT_TRUE(call_.ShouldMove(write, view, /*is_sent=*/true));
  EXPECT_FALSE(call_.ShouldMove(RouteToLeader(MethodClass::kRead), view, /*is_sent=*/true));
  EXPECT_FALSE(RetryState({.idempotent = true}, now_).ShouldMove(write, view, /*is_sent=*/false));
  call_.set_idempotent(false);
  EXPECT_FALSE(call_.ShouldMove(write, view, /*is_sent=*/true));
  EXPECT_TRUE(call_.ShouldMove(write, view, /*is_sent=*/false));
  view.leader_confirmed = false;
  EXPECT_FALSE(call_.ShouldMove(write, view, /*is_sent=*/false));
}

TEST_F(RetryWaitingTest, MovesOnlyIfAnotherVoterIsReady) {
  View view = HealthyView();
  view.backends[0].state = view.backends[1].state = BackendState::kUnhealthy;
  EXPECT_TRUE(call_.ShouldMove(RouteToLeader(MethodClass::kRead), view, true));
  view.backends[2].role = BackendRole::kNonVoting;
  EXPECT_FALSE(call_.ShouldMove(RouteToLeader(MethodClass::kWrite), view, true));
  view.backends[2].role = BackendRole::kVoter;
  view.backends[2].state = BackendState::kConnecting;
  EXPECT_FALSE(call_.ShouldMove(RouteToLeader(MethodClass::kRead), view, true));
}

TEST_F(RetryWaitingTest, ChangesSessionAtMostThreeTimes) {
  for (int i = 0; i < 3; ++i) EXPECT_TRUE(call_.OnSessionExpired());
  EXPECT_FALSE(call_.OnSessionExpired());
}

TEST_F(RetryWaitingTest, DoesNotChangeSessionIfWriteMayHaveExecuted) {
  call_.OnMoved(RouteToLeader(MethodClass::kWrite), /*is_sent=*/true);
  EXPECT_FALSE(call_.OnSessionExpired());
}

TEST_F(RetryWaitingTest, NamesVotersThatAreMissingFromQuorum) {
  View view = HealthyView();
  view.backends[0].state = BackendState::kConnecting;
  view.backends[1].state = BackendState::kDraining;
  EXPECT_TRUE(HasQuorum(view));
  view.backends[2].state = BackendState::kConnecting;
  EXPECT_FALSE(HasQuorum(view));
  EXPECT_EQ(DescribeMissingQuorum(view), "no quorum: 2 of 3 voters are unavailable (a, c)");
}

}  // namespace
}  // namespace synod::balancer
