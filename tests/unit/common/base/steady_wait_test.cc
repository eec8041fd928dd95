// Tests SteadyCondVar and Event, whose timeouts use the monotonic clock. A test cannot change the
// system clock, so these tests check only that waits end at the right time.
#include "common/base/steady_wait.h"

#include <thread>

#include "common/base/clock.h"
#include "gtest/gtest.h"

namespace synod {
namespace {

constexpr absl::Duration kShortTimeout = absl::Milliseconds(20);

TEST(SteadyCondVarTest, DoesNotTimeOutEarly) {
  const SystemClock clock;
  absl::Mutex mutex;
  SteadyCondVar never_signaled;
  const MonotonicTime start = clock.Monotonic();
  absl::MutexLock lock(&mutex);
  while (!never_signaled.WaitWithTimeout(&mutex, kShortTimeout)) {
  }
  EXPECT_GE(clock.Monotonic() - start, kShortTimeout);
  mutex.AssertHeld();
}

TEST(SteadyCondVarTest, AcceptsZeroNegativeAndInfiniteTimeouts) {
  absl::Mutex mutex;
  SteadyCondVar condition;
  for (const absl::Duration timeout : {absl::ZeroDuration(), -absl::InfiniteDuration()}) {
    absl::MutexLock lock(&mutex);
    EXPECT_TRUE(condition.WaitWithTimeout(&mutex, timeout));
  }
  bool is_signaled = false;
  std::thread signaling_thread([&] {
    absl::MutexLock lock(&mutex);
    is_signaled = true;
    condition.Signal();
  });
  {
    absl::MutexLock lock(&mutex);
    while (!is_signaled) EXPECT_FALSE(condition.WaitWithTimeout(&mutex, absl::InfiniteDuration()));
  }
  signaling_thread.join();
}

TEST(EventTest, WakesAllWaitersAndStaysNotified) {
  Event event;
  EXPECT_FALSE(event.HasBeenNotified());
  const auto start = std::chrono::steady_clock::now();
  EXPECT_FALSE(event.WaitWithTimeout(kShortTimeout));
  EXPECT_GE(std::chrono::steady_clock::now() - start, absl::ToChronoNanoseconds(kShortTimeout));
  const auto wait = [&] { EXPECT_TRUE(event.WaitWithTimeout(absl::InfiniteDuration())); };
  std::thread first_waiter(wait);
  std::thread second_waiter(wait);
  event.Notify();
  first_waiter.join();
  second_waiter.join();
  EXPECT_TRUE(event.HasBeenNotified());
  EXPECT_TRUE(event.WaitWithTimeout(absl::ZeroDuration()));
}

}  // namespace
}  // namespace synod
