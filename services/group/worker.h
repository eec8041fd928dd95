// The threads that a group works on, as its parts see them: each part takes turns, is woken when
// there is something to do, and says when it wants the next turn otherwise.
//
// Production gives every worker a thread (threads.h). The simulator gives it events in virtual time
// and so runs the same code.
#ifndef SYNOD_SERVICES_GROUP_WORKER_H_
#define SYNOD_SERVICES_GROUP_WORKER_H_

#include <cstdint>
#include <functional>
#include <memory>

#include "absl/time/time.h"

namespace synod::group {

// Does some work and returns how long the next turn may wait unless the worker is woken: zero when
// there is more to do, infinite when there is nothing.
using RunOnceFn = std::function<absl::Duration()>;

// Thread-safety: Wake from any thread, turns included; the rest from one, outside of turns.
class Worker {
 public:
  virtual ~Worker() = default;

  // The first turn comes at once. Called once.
  virtual void Start(RunOnceFn run_once) = 0;

  // A turn begins after this call, however many calls come before it.
  virtual void Wake() = 0;

  // Waits for the turn under way; there are no more.
  virtual void Stop() = 0;
};

// What a worker is for: the simulator gives each kind delays of its own.
enum class Task : uint8_t {
  kDrive,        // the consensus core
  kLog,          // writes and syncs of the acceptor log
  kApply,        // writes of the state machine
  kFlush,        // of the state engine
  kCatchUp,      // old values for members that are behind
  kLead,         // what only the leader does (leader_tasks.h)
  kComplete,     // to clients
  kMaintenance,  // what the process has besides its groups: space, idle snapshots
};

class Workers {
 public:
  virtual ~Workers() = default;
  virtual std::unique_ptr<Worker> New(Task task) = 0;
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_WORKER_H_
