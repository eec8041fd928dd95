// The threading abstraction for the components of a Paxos group. A worker repeatedly calls a
// component's RunOnce() function, which returns a delay. The next call happens after that delay, or
// earlier if the worker is woken.
//
// In production, each worker has its own thread (threads.h). The simulator runs the same components
// as events in virtual time.
#ifndef SYNOD_SERVICES_REPLICATION_GROUP_RUNTIME_WORKER_H_
#define SYNOD_SERVICES_REPLICATION_GROUP_RUNTIME_WORKER_H_

#include <cstdint>
#include <functional>
#include <memory>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"

namespace synod::group {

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

// The purpose of a worker. The simulator injects different delays for each kind.
enum class WorkerKind : uint8_t {
  kDriver,       // Consensus core.
  kLog,          // Acceptor log writes and syncs.
  kApply,        // State machine writes.
  kFlush,        // State engine flushes.
  kCatchUp,      // Catch-up responses to lagging members.
  kLeaderTasks,  // Work that only the leader does (leader_tasks.h).
  kCompletion,   // Client completion callbacks.
  kSnapshot,     // Snapshot downloads and installation.
  kMaintenance,  // Slow background work, such as disk space checks and defragmentation.
};

class WorkerFactory {
 public:
  virtual ~WorkerFactory() = default;
  virtual std::unique_ptr<Worker> New(WorkerKind kind) = 0;
};

// Handles unrecoverable errors. If a replica may have lost a Paxos promise, crashing is safer than
// continuing.
//
// Called at most once per thread with the failed operation and its error. In production, the
// handler terminates the process. If the handler returns, the calling thread does no further work.
using FatalHandler = std::function<void(absl::string_view operation, const absl::Status& error)>;

}  // namespace synod::group

#endif  // SYNOD_SERVICES_REPLICATION_GROUP_RUNTIME_WORKER_H_
