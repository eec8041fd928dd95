// A simulated operating system process. Killing it drops its scheduled actions, and pausing it
// defers them. A pause models SIGSTOP or a frozen virtual machine.
#ifndef SYNOD_TESTS_SIM_WORLD_PROCESS_H_
#define SYNOD_TESTS_SIM_WORLD_PROCESS_H_

#include <cstdint>
#include <deque>
#include <utility>

#include "tests/sim/world/event_loop.h"

namespace synod::sim {

class Process final : private EventLoop::Owner {
 public:
  explicit Process(EventLoop& loop) : loop_(loop) {}

  // Starts the process and increments its boot ID.
  void Start();
  // Stops the process and cancels all of its scheduled actions.
  void Kill();

  void Pause() { paused_ = true; }
  // Resumes the process. Actions that became due during the pause run now, in order.
  void Resume();

  bool alive() const { return alive_; }
  bool paused() const { return paused_; }
  uint64_t boot_id() const { return boot_id_; }

  // Returns true if the process is running and not paused.
  bool responsive() const { return alive_ && !paused_; }

  // Runs `action` after `delay`, unless the process is killed first.
  void After(absl::Duration delay, EventLoop::Action action) {
    loop_.After(delay, *this, boot_id_, std::move(action));
  }

 private:
  void Run(uint64_t boot_id, EventLoop::Action& action) override;

  EventLoop& loop_;
  bool alive_ = false;
  bool paused_ = false;
  uint64_t boot_id_ = 0;
  std::deque<EventLoop::Action> deferred_actions_;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_WORLD_PROCESS_H_
