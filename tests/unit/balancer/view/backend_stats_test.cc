#include "balancer/view/backend_stats.h"

#include <memory>
#include <thread>
#include <utility>
#include <vector>

#include "gtest/gtest.h"
#include "tests/support/time_points.h"

namespace synod::balancer {
namespace {

using enum MethodClass;

constexpr MonotonicTime kStartTime =
    MonotonicTime::FromOrigin(absl::Hours(24 * 100));  // Simulates a long uptime.

class ActiveCallTest : public ::testing::Test {
 protected:
  ActiveCall StartCall(MethodClass method_class = kRead, MonotonicTime now = kStartTime) {
    ActiveCall call(stats_, method_class, MethodId::kOther);
    call.StartLatencyTimer(now);
    return call;
  }
  // Returns the sum of the latencies that were recorded since the last call.
  double TakeLatencyMs() {
    double seconds = 0;
    stats_->samples.Drain(
        [&](const MethodSamples& samples) { seconds += samples.latency.seconds; });
    return 1000 * seconds;
  }

  std::shared_ptr<BackendStats> stats_ = std::make_shared<BackendStats>();
};

TEST_F(ActiveCallTest, TracksInFlightCallsByClass) {
  ActiveCall read = StartCall(kRead);
  ActiveCall stream = StartCall(kStream);
  EXPECT_EQ(stats_->in_flight(), 2);
  EXPECT_EQ(stats_->ForClass(kRead).in_flight.Sum(), 1);
  read.Finish(CallResult::kCompleted, kStartTime + absl::Milliseconds(2));
  read.Finish(CallResult::kFailed,
              kStartTime + absl::Milliseconds(3));  // Ignored: already finished.
  EXPECT_EQ(stats_->in_flight(), 1);
  EXPECT_EQ(stats_->calls_total.Sum(), 2);
  EXPECT_EQ(stats_->failures_total, 0);
  EXPECT_NEAR(TakeLatencyMs(), 2, 1e-3);
}

TEST_F(ActiveCallTest, MeasuresLatencyToFirstResponseData) {
  ActiveCall call = StartCall();
  call.OnResponseStarted(kStartTime + absl::Milliseconds(4));
  call.Finish(CallResult::kCompleted, kStartTime + absl::Seconds(60));
  EXPECT_NEAR(TakeLatencyMs(), 4, 1e-3);
  EXPECT_EQ(stats_->in_flight(), 0);
}

TEST_F(ActiveCallTest, SuccessResetsConsecutiveFailures) {
  for (int i = 0; i < 3; ++i) StartCall().Finish(CallResult::kFailed, kStartTime);
  EXPECT_EQ(stats_->consecutive_failures, 3);
  EXPECT_EQ(TakeLatencyMs(), 0);
  EXPECT_EQ(stats_->Load(kRead), 3);
  StartCall().Finish(CallResult::kCancelled, kStartTime);
  EXPECT_EQ(stats_->consecutive_failures, 3);
  StartCall().Finish(CallResult::kCompleted, kStartTime);
  EXPECT_EQ(stats_->consecutive_failures, 0);
  EXPECT_EQ(stats_->failures_total, 3);
}

TEST_F(ActiveCallTest, CancelingSlowCallRaisesLatencyEstimate) {
  StartCall().Finish(CallResult::kCompleted, kStartTime + absl::Milliseconds(1));
  StartCall().Finish(CallResult::kCancelled, kStartTime + absl::Seconds(1));
  EXPECT_NEAR(TakeLatencyMs(), 1000, 10);
}

TEST_F(ActiveCallTest, CountsCallsStartedOnDifferentThreads) {
  std::vector<ActiveCall> calls(40);  // Use more threads than there are counter shards.
  for (ActiveCall& call : calls) {
    std::thread([&] { call = StartCall(); }).join();
  }
  EXPECT_EQ(stats_->in_flight(), 40);
  calls.clear();
  EXPECT_EQ(stats_->in_flight(), 0);
  EXPECT_EQ(stats_->calls_total.Sum(), 40);
}

TEST_F(ActiveCallTest, DoesNotCountTimeoutAsFailureIfDeadlineIsVeryShort) {
  for (int ms = 0; ms < 3000; ms += 100) {
    const MonotonicTime start_time = kStartTime + absl::Milliseconds(ms);
    StartCall(kRead, start_time)
        .Finish(CallResult::kDeadlineExceeded, start_time + absl::Microseconds(100));
  }
  EXPECT_EQ(stats_->consecutive_failures, 0);
}

TEST_F(ActiveCallTest, CountsTimeoutsOnlyWhileBackendIsUnresponsive) {
  const auto simulate_timeout = [this](MethodClass method_class, int start_ms,
                                       CallResult result = CallResult::kDeadlineExceeded) {
    const MonotonicTime start_time = kStartTime + absl::Milliseconds(start_ms);
    StartCall(method_class, start_time).Finish(result, start_time + absl::Milliseconds(50));
  };
  for (int ms = 0; ms < 900; ms += 100) simulate_timeout(kRead, ms);
  EXPECT_EQ(stats_->consecutive_failures, 0)
      << "early timeouts may only mean that the client's deadline is too short";
  for (int ms = 1000; ms < 1500; ms += 100) simulate_timeout(kRead, ms);
  EXPECT_EQ(stats_->consecutive_failures, 5);

  StartCall().Finish(CallResult::kCompleted, kStartTime + absl::Milliseconds(1500));
  for (int ms = 1500; ms < 2400; ms += 100) simulate_timeout(kRead, ms);
  EXPECT_EQ(stats_->consecutive_failures, 0);
  StartCall().OnResponseStarted(kStartTime + absl::Milliseconds(2400));
  simulate_timeout(kRead, 2600);
  for (int ms = 4000; ms < 5000; ms += 100) {
    simulate_timeout(kStream, ms);
    simulate_timeout(kRead, ms,
                     CallResult::kClientCancelled);  // The client no longer needs the result.
  }
  EXPECT_EQ(stats_->consecutive_failures, 0);
}

TEST_F(ActiveCallTest, DestroyedOrReassignedCallIsFinished) {
  {
    ActiveCall first = StartCall();
    ActiveCall second = std::move(first);
    second = StartCall(kWrite);
    EXPECT_EQ(stats_->in_flight(), 1);
  }
  EXPECT_EQ(stats_->in_flight(), 0);
}

}  // namespace
}  // namespace synod::balancer
