// The source of a member's workers (common/thread/worker.h). A node supplies threads
// (node/threads.h), and the simulator supplies events in virtual time.
#ifndef SYNOD_SERVICES_REPLICATION_GROUP_RUNTIME_WORKER_H_
#define SYNOD_SERVICES_REPLICATION_GROUP_RUNTIME_WORKER_H_

#include <cstdint>
#include <functional>
#include <memory>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "common/thread/worker.h"

namespace synod::group {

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
  kRepair,       // Scrubbing, and the repair of damaged data.
  kHealth,       // Health checks.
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
