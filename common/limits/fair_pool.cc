#include "common/limits/fair_pool.h"

#include <limits>
#include <utility>

namespace synod {

FairPool::FairPool(const char* name, int max_threads, size_t max_queued)
    : queue_slots_(max_queued), workers_(name, max_threads, std::numeric_limits<size_t>::max()) {}

bool FairPool::Post(const ClientId& client, std::function<void()> work) {
  {
    absl::MutexLock lock(&mutex_);
    if (!queue_slots_.Acquire(client)) return false;
    tasks_.Push(client, {client, std::move(work)});
  }
  return workers_.Post([this] { RunNext(); });
}

void FairPool::RunNext() {
  Task task;
  {
    absl::MutexLock lock(&mutex_);
    task = tasks_.Pop();
    queue_slots_.Release(task.client);
  }
  task.work();
}

}  // namespace synod
