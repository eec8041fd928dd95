#include "services/tools/ctl/commands/lock_guard.h"

#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <csignal>
#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

#include "absl/cleanup/cleanup.h"
#include "absl/time/clock.h"
#include "common/base/clock.h"
#include "services/tools/ctl/commands/process_tree.h"

namespace synod::ctl {
namespace {

constexpr absl::Duration kTerminationGracePeriod = absl::Seconds(1);
constexpr absl::Duration kMaxPollInterval = absl::Milliseconds(25);
// SIGKILL is due this long before the expiry, which leaves time to poll and to list the processes.
constexpr absl::Duration kKillMargin = absl::Milliseconds(100);

// The memory that the holder shares with the guard.
struct GuardState {
  absl::Duration TimeUntilKill() const {
    return absl::Nanoseconds(expiry_ns.load()) - kKillMargin -
           SystemClock().Monotonic().SinceOrigin();
  }

  std::atomic<int64_t> expiry_ns = 0;
  std::atomic<bool> is_key_deleted = false;
  std::atomic<int> signal = 0;
  ChildResult result = {.wait_status = SIGKILL};  // Keeps this value if the guard is killed.
};

// Waits for `child`, and returns its wait status if it is known. Polls `must_stop`, whose argument
// tells whether the child has exited. Once the result is true, stops all of `tree`.
std::optional<int> SuperviseChild(pid_t child, const ProcessTree& tree, const GuardState& state,
                                  absl::FunctionRef<bool(bool)> must_stop) {
  const SystemClock clock;
  std::optional<int> status;
  std::optional<MonotonicTime> kill_time;
  for (absl::Duration delay = absl::Microseconds(500);;
       absl::SleepFor(delay = std::min(2 * delay, kMaxPollInterval))) {
    // This also collects the orphans that have exited.
    int result = 0;
    pid_t exited = 0;
    while ((exited = waitpid(-1, &result, WNOHANG)) > 0) {
      if (exited == child) status = result;
    }
    if (exited < 0 && errno == ECHILD) return status;

    // The holder's `must_stop` also publishes renewals, so it is called during the grace period
    // too.
    if (!must_stop(status.has_value()) && !kill_time) {
      if (!status) continue;
      // A program that succeeds or fails by itself may leave a daemon running on purpose.
      if (!WIFSIGNALED(*status)) return status;
    }

    if (kill_time && clock.Monotonic() < *kill_time && state.TimeUntilKill() > absl::ZeroDuration())
      continue;
    std::vector<pid_t> processes = tree.List();
    if (processes.empty() && status) return status;
    if (processes.empty()) processes = {child};
    for (const pid_t process : processes) kill(process, kill_time ? SIGKILL : SIGTERM);
    if (!kill_time) kill_time = clock.Monotonic() + kTerminationGracePeriod;
  }
}

// The holder's other threads may have held locks during the fork, so this code uses no library
// with global state, apart from the allocator.
ChildResult Guard(absl::FunctionRef<int(pid_t&)> spawn, pid_t holder, absl::Duration ttl,
                  GuardState& state) {
  sigset_t signals;
  sigfillset(&signals);
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  prctl(PR_SET_NAME, "synod-guard");  // `killall -9 synodctl` must leave it running.

  const ProcessTree tree;
  pid_t program = 0;
  ChildResult result = {.start_error = spawn(program)};
  if (result.start_error != 0) return result;
  close_range(STDERR_FILENO + 1, ~0U, 0);  // The holder's connections.

  // A renewal is due when two thirds of the TTL remain. It must have time to complete.
  const absl::Duration grace_period = std::min(kTerminationGracePeriod, ttl / 6);
  result.wait_status = SuperviseChild(program, tree, state, [&](bool has_exited) {
    if (const int signal = state.signal.exchange(0); signal != 0 && !has_exited)
      kill(program, signal);
    if (state.is_key_deleted || state.TimeUntilKill() <= grace_period) result.has_lost_lock = true;
    return result.has_lost_lock || getppid() != holder;
  });
  return result;
}

}  // namespace

ChildResult RunGuarded(absl::FunctionRef<int(pid_t&)> spawn, const LockHolder& holder) {
  void* const memory =
      mmap(nullptr, sizeof(GuardState), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
  if (memory == MAP_FAILED) return {.start_error = errno};
  const absl::Cleanup unmap = [memory] { munmap(memory, sizeof(GuardState)); };
  GuardState& state = *std::construct_at(static_cast<GuardState*>(memory));
  const auto publish = [&] {
    state.expiry_ns = absl::ToInt64Nanoseconds(holder.expiry().SinceOrigin());
    state.is_key_deleted = holder.is_key_deleted();
    if (const int signal = holder.next_signal(); signal != 0) state.signal = signal;
  };
  publish();

  const ProcessTree tree;  // Inherits the processes that outlive the guard.
  const pid_t self = getpid();
  const pid_t guard = fork();
  if (guard < 0) return {.start_error = errno};
  if (guard == 0) {
    state.result = Guard(spawn, self, holder.ttl, state);
    _exit(0);
  }
  SuperviseChild(guard, tree, state, [&](bool has_exited) {
    publish();
    return has_exited && holder.was_interrupted();
  });
  return state.result;
}

}  // namespace synod::ctl
