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

}  // namespace
}  // namespace synod
