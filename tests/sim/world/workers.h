// The worker threads of a simulated process. Each iteration of a worker runs as a single event,
// after which the worker stays busy for the iteration's simulated duration.
//
// Not thread-safe. Owned by a single simulation run.
#ifndef SYNOD_TESTS_SIM_WORLD_WORKERS_H_
#define SYNOD_TESTS_SIM_WORLD_WORKERS_H_

#include <functional>
#include <memory>

#include "absl/time/time.h"
#include "services/replication/group/runtime/worker.h"
#include "tests/sim/world/event_loop.h"
#include "tests/sim/world/process.h"

namespace synod::sim {

class Workers final : public group::WorkerFactory {
 public:
  struct Hooks {
    // Returns the delay between waking a worker and running it. An infinite delay drops the
    // wake-up.
    std::function<absl::Duration(group::WorkerKind)> wake_up_delay;
    // Returns how long the worker stays busy after an iteration. The next iteration cannot start
    // until that time has passed.
    std::function<absl::Duration(group::WorkerKind)> busy_time;
    // Called before each iteration.
    std::function<void(group::WorkerKind)> before_run;
  };

  // `loop` and `process` must outlive the workers.
  Workers(EventLoop& loop, Process& process, Hooks hooks)
      : loop_(loop), process_(process), hooks_(std::move(hooks)) {}

  std::unique_ptr<synod::Worker> New(group::WorkerKind worker_kind) override;

 private:
  class Worker;

  EventLoop& loop_;
  Process& process_;
  const Hooks hooks_;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_WORLD_WORKERS_H_
