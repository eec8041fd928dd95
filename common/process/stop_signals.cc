#include "common/process/stop_signals.h"

#include <pthread.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <cstdlib>
#include <ctime>
#include <memory>
#include <thread>
#include <tuple>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/clock.h"
#include "common/thread/thread.h"

namespace synod {
namespace {

// How long a forced exit waits for its message to be written.
constexpr absl::Duration kMessageTimeout = absl::Milliseconds(250);

// timeout(1) signals both its child and the process group, so the same signal arrives twice.
constexpr absl::Duration kDuplicateSignalWindow = absl::Milliseconds(250);

// The signal by which RequestStop() reaches the signal thread.
int StopRequestSignal() {
  return SIGRTMIN;
}

// The signal by which RunUnlessStopping() reaches it.
int TaskSignal() {
  return SIGRTMIN + 1;
}

sigset_t HandledSignals() {
  sigset_t signals;
  sigemptyset(&signals);
  for (const int number : {SIGTERM, SIGINT, SIGHUP, StopRequestSignal(), TaskSignal()})
    sigaddset(&signals, number);
  return signals;
}

// Returns the next handled signal, or -1 if the wait timed out or was interrupted.
int NextSignal(absl::Duration timeout) {
  const sigset_t signals = HandledSignals();
  const timespec limit = absl::ToTimespec(std::max(timeout, absl::ZeroDuration()));
  return sigtimedwait(&signals, nullptr, timeout == absl::InfiniteDuration() ? nullptr : &limit);
}

bool IsStopSignal(int number) {
  return number == SIGTERM || number == SIGINT;
}

}  // namespace

StopSignals& StopSignals::Install(absl::string_view program) {
  // Threads inherit the mask, so the signals stay pending until the signal thread receives them.
  const sigset_t signals = HandledSignals();
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  std::signal(SIGPIPE, SIG_IGN);
  auto* const instance = new StopSignals(program);
  StartThread("signals", [instance] { instance->ReceiveSignals(); }).detach();
  return *instance;
}

void StopSignals::SetGracePeriod(absl::Duration grace_period) {
  absl::MutexLock lock(&mutex_);
  grace_period_ = grace_period;
}

void StopSignals::RequestStop() {
  kill(getpid(), StopRequestSignal());
}

bool StopSignals::stop_requested() const {
  absl::MutexLock lock(&mutex_);
  return request_ == Request::kStop;
}

StopSignals::Request StopSignals::Wait(absl::Duration timeout) {
  absl::MutexLock lock(&mutex_);
  changed_.Await(&mutex_, timeout, [this]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    return request_ != Request::kNone;
  });
  if (request_ == Request::kStop) return request_;  // A stop request is never consumed.
  return std::exchange(request_, Request::kNone);
}

// The signal thread runs the task, because it cannot receive a signal at the same time.
void StopSignals::RunUnlessStopping(std::function<void()> task) {
  absl::MutexLock lock(&mutex_);
  task_ = std::move(task);
  kill(getpid(), TaskSignal());
  changed_.Await(&mutex_, absl::InfiniteDuration(), [this]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    return task_ == nullptr || request_ == Request::kStop;
  });
}

void StopSignals::PrintError(absl::string_view reason) const {
  // A write to stderr blocks if it is a full pipe or a file on a hung disk, so another thread does
  // it. That thread avoids stdio, whose lock the logger may be holding.
  const auto written = std::make_shared<Event>();
  const auto write_line = [written, line = absl::StrCat(program_, ": ", reason, "\n")] {
    std::ignore = write(STDERR_FILENO, line.data(), line.size());
    written->Notify();
  };
  if (std::thread writer = TryStartThread("exit", write_line); writer.joinable()) {
    writer.detach();
    written->WaitWithTimeout(kMessageTimeout);
    return;
  }
  alarm(1);  // Ends the process if the write blocks.
  write_line();
  alarm(0);
}

void StopSignals::ExitWithError(absl::string_view reason) const {
  PrintError(reason);
  _exit(EXIT_FAILURE);
}

void StopSignals::ReceiveSignals() {
  int number = 0;
  while (!IsStopSignal(number) && number != StopRequestSignal()) {
    number = NextSignal(absl::InfiniteDuration());
    absl::MutexLock lock(&mutex_);
    if (number == SIGHUP) request_ = Request::kReload;
    if (number == TaskSignal() && task_ != nullptr) std::exchange(task_, nullptr)();
    changed_.SignalAll();
  }

  const SystemClock clock;
  const absl::Duration grace_period = BeginStop();
  const auto deadline = clock.Monotonic() + grace_period;
  const auto duplicates_end = clock.Monotonic() + kDuplicateSignalWindow;
  bool was_signaled = IsStopSignal(number);
  while (clock.Monotonic() < deadline) {
    const int next = NextSignal(deadline - clock.Monotonic());
    if (!IsStopSignal(next) || (next == number && clock.Monotonic() < duplicates_end)) continue;
    if (std::exchange(was_signaled, true)) ExitWithError("received a second signal; exiting now");
  }
  ExitWithError(absl::StrCat("shutdown did not finish within ", absl::FormatDuration(grace_period),
                             "; exiting now (check for a hung disk, DNS server or log reader)"));
}

absl::Duration StopSignals::BeginStop() {
  absl::MutexLock lock(&mutex_);
  if (!grace_period_) ExitWithError("interrupted while reading the configuration");
  if (*grace_period_ == absl::ZeroDuration()) _exit(EXIT_SUCCESS);
  request_ = Request::kStop;
  changed_.SignalAll();
  return *grace_period_;
}

}  // namespace synod
