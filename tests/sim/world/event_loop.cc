#include "tests/sim/world/event_loop.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"

namespace synod::sim {
namespace {

// Rounds up to whole nanoseconds, because a timer that fired early would have to be rearmed.
int64_t CeilToNanoseconds(absl::Duration delay) {
  const int64_t nanos = absl::ToInt64Nanoseconds(delay);
  return absl::Nanoseconds(nanos) < delay ? nanos + 1 : nanos;
}

}  // namespace

void EventLoop::Schedule(absl::Duration delay, Owner* owner, uint64_t boot_id, Action& action) {
  SYNOD_CHECK(delay >= absl::ZeroDuration());
  if (free_task_indexes_.empty()) {
    free_task_indexes_.push_back(tasks_.size());
    tasks_.emplace_back();
  }
  const size_t index = free_task_indexes_.back();
  free_task_indexes_.pop_back();
  Task& task = tasks_[index];
  task.action = std::move(action);
  task.owner = owner;
  task.boot_id = boot_id;
  if (delay == absl::ZeroDuration()) {
    immediate_entries_.push_back({now_nanos_, next_sequence_++, index});
    return;
  }
  heap_.push_back({now_nanos_ + CeilToNanoseconds(delay), next_sequence_++, index});
  std::push_heap(heap_.begin(), heap_.end(), IsDueLater());
}

// Requires at least one scheduled action.
EventLoop::TimerEntry EventLoop::TakeNext() {
  TimerEntry entry;
  if (!immediate_entries_.empty() &&
      (heap_.empty() || IsDueLater()(heap_.front(), immediate_entries_.front()))) {
    entry = immediate_entries_.front();
    immediate_entries_.pop_front();
  } else {
    std::pop_heap(heap_.begin(), heap_.end(), IsDueLater());
    entry = heap_.back();
    heap_.pop_back();
  }
  return entry;
}

bool EventLoop::RunOne() {
  if (heap_.empty() && immediate_entries_.empty()) return false;
  const TimerEntry entry = TakeNext();
  // Move the task out, because running it may modify tasks_.
  Task task = std::move(tasks_[entry.task_index]);
  free_task_indexes_.push_back(entry.task_index);
  now_nanos_ = entry.due_nanos;
  ++num_executed_;
  if (task.owner != nullptr) {
    task.owner->Run(task.boot_id, task.action);
  } else {
    task.action();
  }
  return true;
}

void EventLoop::Clear() {
  heap_.clear();
  immediate_entries_.clear();
  free_task_indexes_.clear();
  std::exchange(tasks_, {}).clear();
}

}  // namespace synod::sim
