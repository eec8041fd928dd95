#include "tests/sim/world/process.h"

#include <utility>

#include "common/base/check.h"

namespace synod::sim {

void Process::Start() {
  SYNOD_CHECK(!alive_);
  alive_ = true;
  paused_ = false;
  ++boot_id_;  // Invalidates the actions that were scheduled before this start.
}

void Process::Kill() {
  alive_ = false;
  paused_ = false;
  deferred_actions_.clear();
}

void Process::Resume() {
  if (!paused_) return;
  paused_ = false;
  std::deque<EventLoop::Action> actions = std::move(deferred_actions_);
  deferred_actions_.clear();
  for (EventLoop::Action& action : actions) After(absl::ZeroDuration(), std::move(action));
}

void Process::Run(uint64_t boot_id, EventLoop::Action& action) {
  if (!alive_ || boot_id != boot_id_) return;
  if (paused_) {
    deferred_actions_.push_back(std::move(action));
  } else {
    action();
  }
}

}  // namespace synod::sim
