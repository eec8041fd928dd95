#include "balancer/policies/retry.h"

#include <memory>

#include "gtest/gtest.h"
#include "tests/unit/balancer/policies/backends.h"

namespace synod::balancer {
namespace {

// RetryBudget implements the retry throttling of gRFC A6. The budget starts with ten tokens, and
// each failure costs one token. Retries are disabled when only half of the tokens remain.
TEST(RetryBudgetTest, ThrottlesAfterFiveFailuresAndRecovers) {
  RetryBudget budget;
  for (int i = 0; i < 4; ++i) EXPECT_TRUE(budget.OnFailure()) << i;
  EXPECT_FALSE(budget.OnFailure());
  for (int i = 0; i < 15; ++i) budget.OnSuccess();
  EXPECT_TRUE(budget.OnFailure());
}

class RetryStateTest : public ::testing::Test {
 protected:
  using Kind = FailedAttempt::Kind;  // kUnprocessed: never started. kNotExecuted: rejected.
  using Verdict = RetryState::Verdict;

  static std::shared_ptr<View> MakeViewWithThreeBackends() {
    auto view = std::make_shared<View>();
    view->policy = "round_robin";
    view->backends = ReadyBackends(3);
    return view;
  }

  // Starts another attempt for `call` and reports that it failed with `failure`. Returns the
  // decision on whether to retry.
  Verdict FailAttempt(RetryState& call, const FailedAttempt& failure) {
    const Route route = call.Pick(router_, "/etcdserverpb.KV/Put", MonotonicTime());
    return call.OnFailure(failure, route, budget_, now_);
  }
  Verdict FailFirstAttempt(bool idempotent, const FailedAttempt& failure) {
    RetryState call({.idempotent = idempotent}, now_);
    return FailAttempt(call, failure);
  }

  Router router_{MakeViewWithThreeBackends(), /*seed=*/1};
  RetryBudget budget_;
  MonotonicTime now_;
};

TEST_F(RetryStateTest, RetriesPossiblyExecutedCallOnlyIfIdempotent) {
  for (const Kind kind : {Kind::kUnprocessed, Kind::kNotExecuted}) {
    EXPECT_EQ(FailFirstAttempt(/*idempotent=*/false, {kind}), Verdict::kRetry);
  }
  for (const Kind kind : {Kind::kUnknown, Kind::kConnectionLost}) {
    EXPECT_EQ(FailFirstAttempt(/*idempotent=*/false, {kind}), Verdict::kFail);
    EXPECT_EQ(FailFirstAttempt(/*idempotent=*/true, {kind}), Verdict::kRetry);
  }
}

TEST_F(RetryStateTest, RemembersThatEarlierAttemptMayHaveExecuted) {
  for (const Kind kind : {Kind::kUnknown, Kind::kConnectionLost}) {
    RetryState call({.idempotent = true}, now_);
    FailAttempt(call, {Kind::kUnprocessed});
    EXPECT_FALSE(call.maybe_executed());
    FailAttempt(call, {kind});
    FailAttempt(call, {Kind::kNotExecuted});
    EXPECT_TRUE(call.maybe_executed());
  }
}

TEST_F(RetryStateTest, DoesNotRetryCallThatMayHaveCrashedBackend) {
  FailedAttempt failure{.kind = Kind::kConnectionLost,
                        .time_until_close = kSuspectedCrashThreshold};
  EXPECT_EQ(FailFirstAttempt(/*idempotent=*/true, failure), Verdict::kSuspectedCrash);
  failure.time_until_close -= absl::Milliseconds(1);
  EXPECT_EQ(FailFirstAttempt(/*idempotent=*/true, failure), Verdict::kRetry);
}

TEST_F(RetryStateTest, DoesNotRetryUnlessRequestIsBuffered) {
  EXPECT_EQ(FailFirstAttempt(/*idempotent=*/true,
                             {.kind = Kind::kUnprocessed, .request_buffered = false}),
            Verdict::kFail);
}

TEST_F(RetryStateTest, AllowsOneMoreAttemptThanThereAreBackends) {
  RetryState call;
  for (int i = 0; i < 3; ++i) EXPECT_EQ(FailAttempt(call, {Kind::kUnprocessed}), Verdict::kRetry);
  EXPECT_FALSE(call.has_tried_all_backends());
  EXPECT_EQ(FailAttempt(call, {Kind::kUnprocessed}), Verdict::kFail);
  EXPECT_TRUE(call.has_tried_all_backends());
}

TEST_F(RetryStateTest, UnprocessedAttemptsAndFirstConnectionLossCostNoTokens) {
  for (int i = 0; i < 4; ++i) EXPECT_EQ(FailFirstAttempt(true, {Kind::kUnknown}), Verdict::kRetry);
  EXPECT_EQ(FailFirstAttempt(true, {Kind::kUnknown}), Verdict::kFail);
  EXPECT_EQ(FailFirstAttempt(true, {Kind::kNotExecuted}), Verdict::kFail);
  EXPECT_EQ(FailFirstAttempt(true, {Kind::kUnprocessed}), Verdict::kRetry);
  RetryState call({.idempotent = true}, now_);
  EXPECT_EQ(FailAttempt(call, {Kind::kConnectionLost}), Verdict::kRetry);
  EXPECT_EQ(FailAttempt(call, {Kind::kConnectionLost}), Verdict::kFail);
}

}  // namespace
}  // namespace synod::balancer
