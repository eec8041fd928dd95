#include "tests/sim/world/event_loop.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"

namespace synod::sim {
namespace {

// Rounds up to whole nanoseconds, so that a timer never fires early and has to be rearmed.
int64_t RoundUp(absl::Duration delay) {
  const int64_t whole = absl::ToInt64Nanoseconds(delay);
  return absl::Nanoseconds(whole) < delay ? whole + 1 : whole;
}

}  // namespace

void EventLoop::Schedule(absl::Duration delay, Owner* owner, uint64_t boot_id, Action& action) {
  SYNOD_CHECK(delay >= absl::ZeroDuration());
  if (free_.empty()) {
    free_.push_back(tasks_.size());
    tasks_.emplace_back();
  }
  const size_t index = free_.back();
  free_.pop_back();
  Task& task = tasks_[index];
  task.action = std::move(action);
  task.owner = owner;
  task.boot_id = boot_id;
  if (delay == absl::ZeroDuration()) {
    immediate_.push_back({now_, sequence_++, index});
    return;
  }
  heap_.push_back({now_ + RoundUp(delay), sequence_++, index});
  std::push_heap(heap_.begin(), heap_.end(), Later());
}

// Requires at least one scheduled action.
EventLoop::TimerEntry EventLoop::TakeNext() {
  TimerEntry due;
  if (!immediate_.empty() && (heap_.empty() || Later()(heap_.front(), immediate_.front()))) {
    due = immediate_.front();
    immediate_.pop_front();
  } else {
    std::pop_heap(heap_.begin(), heap_.end(), Later());
    due = heap_.back();
    heap_.pop_back();
  }
  return due;
}

bool EventLoop::RunOne() {
  if (heap_.empty() && immediate_.empty()) return false;
  const TimerEntry due = TakeNext();
  // Move the task out, because running it may modify tasks_.
  Task task = std::move(tasks_[due.task]);
  free_.push_back(due.task);
  now_ = due.time;
  ++executed_;
  if (task.owner != nullptr) {
    task.owner->Run(task.boot_id, task.action);
  } else {
    task.action();
  }
  return true;
}

void EventLoop::Clear() {
  heap_.clear();
  immediate_.clear();
  free_.clear();
  std::exchange(tasks_, {}).clear();
}

}  // namespace synod::sim
