// Runs a program that must not outlive a lock. A forked copy of this process, the guard, is the
// program's parent, so that the program also stops if this process is killed or frozen.
//
// Not thread-safe. During the call, nothing else may start or wait for a child.
#ifndef SYNOD_SERVICES_TOOLS_CTL_COMMANDS_LOCK_GUARD_H_
#define SYNOD_SERVICES_TOOLS_CTL_COMMANDS_LOCK_GUARD_H_

#include <sys/types.h>

#include <functional>
#include <optional>

#include "absl/functional/function_ref.h"
#include "absl/time/time.h"
#include "common/base/monotonic_time.h"

namespace synod::ctl {

// Polled in this process while the program runs.
struct LockHolder {
  absl::Duration ttl;
  std::function<MonotonicTime()> expiry;  // The earliest time at which the lease can expire.
  std::function<bool()> is_key_deleted;
  std::function<int()> next_signal;       // Returns a signal for the program, or 0.
  std::function<bool()> was_interrupted;  // By any signal, including those of the terminal.
};

struct ChildResult {
  int start_error = 0;                            // An errno value.
  std::optional<int> wait_status = std::nullopt;  // Empty if it is unknown.
  bool has_lost_lock = false;
};

// Calls `spawn` in the guard, where no other thread exists, and waits for the program. `spawn` sets
// the ID of the new process, or returns an errno value.
//
// If the key is deleted or the expiry is near, the program and all processes that it has started
// get SIGTERM. SIGKILL follows a second later, or just before the expiry if that is earlier. The
// call returns when none is left. The same happens to the processes that remain after a signal has
// ended the program.
ChildResult RunGuarded(absl::FunctionRef<int(pid_t&)> spawn, const LockHolder& holder);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_COMMANDS_LOCK_GUARD_H_
