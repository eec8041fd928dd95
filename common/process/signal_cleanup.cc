#include "common/process/signal_cleanup.h"

#include <dirent.h>
#include <fcntl.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <cerrno>
#include <csignal>
#include <string_view>
#include <utility>

namespace synod {
namespace {

constexpr std::array<int, 3> kCleanupSignals = {SIGTERM, SIGINT, SIGHUP};
constexpr unsigned kMaxExitDelaySeconds = 10;
// The other threads keep running, and may add files to a directory that is being removed.
constexpr int kMaxRemovalPasses = 8;

// A signal handler can reach only global state.
struct CleanupState {
  // A recovery has a path for each source. Any further ones are left behind by a signal.
  std::array<std::atomic<const char*>, 1024> paths = {};
  std::atomic<pid_t> owner_thread = 0;
  std::atomic<bool> delays_exit = false;
  std::atomic<int> delayed_signal = 0;
};
constinit CleanupState cleanup_state;

// Uses only system calls, because the interrupted code may hold the lock of malloc().
void RemoveInSignalHandler(int parent, const char* name) {
  for (int pass = 0; pass < kMaxRemovalPasses; ++pass) {
    if (unlinkat(parent, name, 0) == 0 || unlinkat(parent, name, AT_REMOVEDIR) == 0) return;
    const int directory = openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (directory < 0) return;
    alignas(dirent64) std::array<char, 2048> buffer{};
    ssize_t size = 0;
    while ((size = getdents64(directory, buffer.data(), buffer.size())) > 0) {
      for (ssize_t offset = 0; offset < size;) {
        const auto* const entry = reinterpret_cast<const dirent64*>(buffer.data() + offset);
        const std::string_view child = entry->d_name;
        if (child != "." && child != "..") RemoveInSignalHandler(directory, entry->d_name);
        offset += entry->d_reclen;
      }
    }
    close(directory);
  }
}

[[noreturn]] void ExitBySignal(int number) {
  std::signal(number, SIG_DFL);
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, number);
  pthread_sigmask(SIG_UNBLOCK, &signals, nullptr);
  raise(number);
  _exit(128 + number);  // The default action does not apply to process 1 of a container.
}

void OnCleanupSignal(int number) {
  const int saved_errno = errno;
  const pid_t owner = cleanup_state.owner_thread;
  if (gettid() == owner || tgkill(getpid(), owner, number) != 0) {
    for (const auto& entry : cleanup_state.paths) {
      if (const char* const path = entry) RemoveInSignalHandler(AT_FDCWD, path);
    }
    if (!cleanup_state.delays_exit) ExitBySignal(number);
    if (cleanup_state.delayed_signal.exchange(number) == 0) alarm(kMaxExitDelaySeconds);
  }
  errno = saved_errno;
}

void HandleCleanupSignals() {
  cleanup_state.owner_thread = gettid();
  struct sigaction action{};
  action.sa_handler = OnCleanupSignal;
  action.sa_flags = SA_RESTART;
  for (const int number : kCleanupSignals) sigaddset(&action.sa_mask, number);
  for (const int number : kCleanupSignals) {
    struct sigaction previous{};
    if (sigaction(number, nullptr, &previous) == 0 && previous.sa_handler == SIG_DFL)
      sigaction(number, &action, nullptr);
  }
}

void ReplaceCleanupPath(const char* from, const char* to) {
  for (auto& entry : cleanup_state.paths) {
    if (const char* expected = from; entry.compare_exchange_strong(expected, to)) return;
  }
}

}  // namespace

RemoveOnSignal::RemoveOnSignal(std::string path) : path_(std::move(path)) {
  HandleCleanupSignals();
  ReplaceCleanupPath(nullptr, path_.c_str());
}

RemoveOnSignal::~RemoveOnSignal() {
  ReplaceCleanupPath(path_.c_str(), nullptr);
}

DelayExitOnSignal::DelayExitOnSignal() {
  HandleCleanupSignals();
  cleanup_state.delays_exit = true;
}

DelayExitOnSignal::~DelayExitOnSignal() {
  cleanup_state.delays_exit = false;
  if (HasSignal()) ExitBySignal(cleanup_state.delayed_signal);
}

bool DelayExitOnSignal::HasSignal() {
  return cleanup_state.delayed_signal != 0;
}

}  // namespace synod
