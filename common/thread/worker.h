// The abstraction for background work. A worker repeatedly calls a component's RunOnce() function,
// which returns a delay. The next call happens after that delay, or earlier if the worker is woken.
//
// In production, a worker has its own thread (thread_worker.h). The simulator runs the same
// components as events in virtual time.
#ifndef SYNOD_COMMON_THREAD_WORKER_H_
#define SYNOD_COMMON_THREAD_WORKER_H_

#include <functional>

#include "absl/time/time.h"

namespace synod {

// Performs one iteration of work and returns the maximum delay until the next iteration. The delay
// is zero if more work is ready, and infinite if the component has nothing to do until the next
// Wake().
using RunOnceFn = std::function<absl::Duration()>;

// Thread safety: Wake() may be called from any thread, including the worker itself. The other
// methods must all be called from the same thread, which must not be the worker's own.
class Worker {
 public:
  virtual ~Worker() = default;

  // Starts the worker and schedules the first iteration immediately. Must be called only once.
  virtual void Start(RunOnceFn run_once) = 0;

  // Requests a new iteration, even if one is already running. Multiple requests may be merged into
  // a single iteration.
  virtual void Wake() = 0;

  // Waits for the current iteration to finish and prevents further iterations.
  virtual void Stop() = 0;
};

}  // namespace synod

#endif  // SYNOD_COMMON_THREAD_WORKER_H_
