// A single-threaded event loop in virtual time. Actions run in order of due time, and actions that
// are due at the same time run in the order in which they were scheduled. The clock jumps directly
// to the due time of the next action.
#ifndef SYNOD_TESTS_SIM_WORLD_EVENT_LOOP_H_
#define SYNOD_TESTS_SIM_WORLD_EVENT_LOOP_H_

#include <cstddef>
#include <cstdint>
#include <deque>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/time/time.h"
#include "common/base/monotonic_time.h"

namespace synod::sim {

class EventLoop {
 public:
  using Action = absl::AnyInvocable<void()>;

  // An owner decides whether to run, defer, or drop its actions when they become due.
  class Owner {
   public:
    // Called when `action` is due. The implementation may take ownership by moving from `action`.
    virtual void Run(uint64_t boot_id, Action& action) = 0;

   protected:
    ~Owner() = default;
  };

  // Returns the time since the start of the simulation.
  MonotonicTime now() const { return MonotonicTime::FromOrigin(absl::Nanoseconds(now_nanos_)); }

  // Runs `action` once after `delay`, which must not be negative. Actions scheduled earlier for the
  // same time run first.
  void After(absl::Duration delay, Action action) { Schedule(delay, nullptr, 0, action); }
  // Like the overload above, but calls owner.Run(boot_id, action) instead of running `action`
  // directly. `boot_id` lets the owner recognize actions that were scheduled before it restarted;
  // the loop does not interpret it. `owner` must outlive the simulation run.
  void After(absl::Duration delay, Owner& owner, uint64_t boot_id, Action action) {
    Schedule(delay, &owner, boot_id, action);
  }

  // Runs the next action. Returns false if there is none.
  bool RunOne();

  // Destroys all scheduled actions and their captured state.
  void Clear();

  uint64_t num_executed() const { return num_executed_; }

 private:
  struct Task {
    Action action;
    Owner* owner = nullptr;  // May be null.
    uint64_t boot_id = 0;
  };
  // Kept small so that heap operations are cheap.
  struct TimerEntry {
    int64_t due_nanos;
    uint64_t sequence;
    size_t task_index;
  };
  // Reverses the order, so that the heap yields the earliest entry first.
  struct IsDueLater {
    bool operator()(const TimerEntry& a, const TimerEntry& b) const {
      return a.due_nanos != b.due_nanos ? a.due_nanos > b.due_nanos : a.sequence > b.sequence;
    }
  };

  void Schedule(absl::Duration delay, Owner* owner, uint64_t boot_id, Action& action);
  TimerEntry TakeNext();

  std::vector<TimerEntry> heap_;
  std::deque<TimerEntry> immediate_entries_;  // Zero-delay entries, which need no sorting.
  std::vector<Task> tasks_;                   // Indexed by TimerEntry::task_index.
  std::vector<size_t> free_task_indexes_;     // Unused indexes in tasks_.
  int64_t now_nanos_ = 0;
  uint64_t next_sequence_ = 0;
  uint64_t num_executed_ = 0;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_WORLD_EVENT_LOOP_H_
