// The threads of a simulated process: a turn is an event, and takes its time afterwards.
//
// Thread-safety: none; one run owns them.
#ifndef SYNOD_TESTS_SIM_WORLD_WORKERS_H_
#define SYNOD_TESTS_SIM_WORLD_WORKERS_H_

#include <functional>
#include <memory>

#include "absl/time/time.h"
#include "services/group/worker.h"
#include "tests/sim/world/event_loop.h"
#include "tests/sim/world/process.h"

namespace synod::sim {

class Workers final : public group::Workers {
 public:
  struct Hooks {
    // How long after it was woken a worker gets to run; infinite: the wake-up is lost.
    std::function<absl::Duration(group::Task)> delay;
    // What the turn that is over keeps the worker busy with: it takes no other before.
    std::function<absl::Duration(group::Task)> busy;
    // Called before each turn.
    std::function<void(group::Task)> begin;
  };

  // Both outlive the workers.
  Workers(EventLoop& loop, Process& process, Hooks hooks)
      : loop_(loop), process_(process), hooks_(std::move(hooks)) {}

  std::unique_ptr<group::Worker> New(group::Task task) override;

 private:
  class Worker;

  EventLoop& loop_;
  Process& process_;
  const Hooks hooks_;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_WORLD_WORKERS_H_
