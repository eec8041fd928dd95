// Receives the signals of a server process and guarantees that SIGTERM and SIGINT stop it.
//
// A dedicated thread receives the signals. The first SIGTERM or SIGINT asks the program to stop and
// starts the grace period. If the process is still running when the grace period ends, or when a
// second signal arrives, that thread exits the process with status 1. The thread does not depend on
// the disk, the network or the logger. It also does not rely on the default action of a signal,
// which the kernel does not apply to process 1 of a container. An immediate repeat of the first
// signal is ignored.
//
// A forced exit is equivalent to a crash, so it loses no acknowledged write.
//
// Thread safety: thread-safe.
#ifndef SYNOD_COMMON_PROCESS_STOP_SIGNALS_H_
#define SYNOD_COMMON_PROCESS_STOP_SIGNALS_H_

#include <functional>
#include <optional>
#include <string>

#include "absl/base/thread_annotations.h"
#include "absl/strings/string_view.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/steady_wait.h"

namespace synod {

class StopSignals {
 public:
  enum class Request { kNone, kReload, kStop };

  // Takes over SIGTERM, SIGINT and SIGHUP, and ignores SIGPIPE. Call it once, before any thread is
  // started or any file is read. The object is never destroyed, so that the guarantee also covers
  // the destructors that run after main() returns. `program` is the prefix of error messages.
  static StopSignals& Install(absl::string_view program);

  // Sets the time that the program has to exit after a later stop request. Zero means that the
  // program has nothing to shut down, so a signal exits it immediately with status 0. Before the
  // first call, a signal exits the program immediately with status 1.
  void SetGracePeriod(absl::Duration grace_period);

  // Requests a stop as SIGTERM does, but does not count as the first of two signals.
  void RequestStop();

  bool stop_requested() const;

  // Waits for a stop request or for SIGHUP (kReload). Returns kNone after `timeout`. Once a stop
  // has been requested, every call returns kStop.
  Request Wait(absl::Duration timeout);

  // Runs `task` unless a stop has been requested, and waits for it. A signal that arrives in the
  // meantime stays pending, so a task that calls execve() passes the signal on to the new program.
  void RunUnlessStopping(std::function<void()> task);

  // Prints "<program>: <reason>". Returns after a short time even if stderr blocks.
  void PrintError(absl::string_view reason) const;

  // Calls PrintError(), and exits with status 1 without running any cleanup.
  [[noreturn]] void ExitWithError(absl::string_view reason) const;

 private:
  explicit StopSignals(absl::string_view program) : program_(program) {}

  [[noreturn]] void ReceiveSignals();
  absl::Duration BeginStop();  // Wakes the program and returns its grace period.

  const std::string program_;
  mutable absl::Mutex mutex_;
  SteadyCondVar changed_;
  std::optional<absl::Duration> grace_period_ ABSL_GUARDED_BY(mutex_);
  Request request_ ABSL_GUARDED_BY(mutex_) = Request::kNone;
  std::function<void()> task_ ABSL_GUARDED_BY(mutex_);  // See RunUnlessStopping().
};

}  // namespace synod

#endif  // SYNOD_COMMON_PROCESS_STOP_SIGNALS_H_
