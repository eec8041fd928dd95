#include "common/process/stop_signals.h"

#include <unistd.h>

#include <csignal>

#include "gtest/gtest.h"

namespace synod {
namespace {

[[noreturn]] void SignalTwiceAndHang() {
  StopSignals& signals = StopSignals::Install("test");
  signals.SetGracePeriod(absl::Milliseconds(20));
  kill(getpid(), SIGTERM);
  signals.Wait(absl::InfiniteDuration());
  kill(getpid(), SIGTERM);
  while (true) pause();
}

TEST(StopSignalsDeathTest, IgnoresImmediateRepeatOfSignal) {
  EXPECT_EXIT(SignalTwiceAndHang(), ::testing::ExitedWithCode(1), "did not finish");
}

// Exits with 3 if the signal that the task sends stays pending, and with 5 if the task does not
// run.
[[noreturn]] void SignalDuringTask(bool stops_first) {
  StopSignals& signals = StopSignals::Install("test");
  signals.SetGracePeriod(absl::Hours(1));
  if (stops_first) {
    kill(getpid(), SIGTERM);
    signals.Wait(absl::InfiniteDuration());
  }
  signals.RunUnlessStopping([] {
    kill(getpid(), SIGTERM);
    sigset_t pending;
    sigpending(&pending);
    _exit(sigismember(&pending, SIGTERM) == 1 ? 3 : 4);
  });
  _exit(5);
}

TEST(StopSignalsDeathTest, TaskLeavesSignalPendingOrDoesNotRun) {
  EXPECT_EXIT(SignalDuringTask(/*stops_first=*/false), ::testing::ExitedWithCode(3), "");
  EXPECT_EXIT(SignalDuringTask(/*stops_first=*/true), ::testing::ExitedWithCode(5), "");
}

}  // namespace
}  // namespace synod
