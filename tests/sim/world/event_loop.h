// Virtual time: a heap of actions ordered by (time, order of scheduling). Single-threaded; an hour
// passes as fast as its actions run.
#ifndef SYNOD_TESTS_SIM_WORLD_EVENT_LOOP_H_
#define SYNOD_TESTS_SIM_WORLD_EVENT_LOOP_H_

#include <cstddef>
#include <cstdint>
#include <deque>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/time/time.h"

namespace synod::sim {

class EventLoop {
 public:
  using Action = absl::AnyInvocable<void()>;

  // Decides about what it has scheduled when the time comes.
  class Owner {
   public:
    // May move the action away.
    virtual void Run(uint64_t boot_id, Action& action) = 0;

   protected:
    ~Owner() = default;
  };

  // Since the start of the run.
  absl::Duration now() const { return absl::Nanoseconds(now_); }

  // Runs `action` once, `delay` (not negative) from now, behind everything scheduled for that
  // instant before.
  void After(absl::Duration delay, Action action) { Schedule(delay, nullptr, 0, action); }
  // ... by way of its owner, which outlives the run; `life` is the owner's word.
  void After(absl::Duration delay, Owner& owner, uint64_t boot_id, Action action) {
    Schedule(delay, &owner, boot_id, action);
  }

  // Runs the next action; false when there is none.
  bool RunOne();

  // Forgets what is scheduled, with all that it holds.
  void Clear();

  uint64_t executed() const { return executed_; }

 private:
  struct Task {
    Action action;
    Owner* owner = nullptr;  // may be null
    uint64_t boot_id = 0;
  };
  // Small and quick to compare: a heap does little else.
  struct TimerEntry {
    int64_t time;  // in nanoseconds
    uint64_t sequence;
    size_t task;
  };
  // A max-heap of "later" is a min-heap of time.
  struct Later {
    bool operator()(const TimerEntry& a, const TimerEntry& b) const {
      return a.time != b.time ? a.time > b.time : a.sequence > b.sequence;
    }
  };

  void Schedule(absl::Duration delay, Owner* owner, uint64_t boot_id, Action& action);
  TimerEntry TakeNext();

  std::vector<TimerEntry> heap_;
  std::deque<TimerEntry> immediate_;  // what is due now and was scheduled now: needs no sorting
  std::vector<Task> tasks_;           // by Due::task
  std::vector<size_t> free_;          // places in tasks_
  int64_t now_ = 0;                   // in nanoseconds
  uint64_t sequence_ = 0;
  uint64_t executed_ = 0;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_WORLD_EVENT_LOOP_H_
