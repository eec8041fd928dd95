#include "services/replication/group/requests/completion_pool.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "absl/container/inlined_vector.h"

namespace synod::group {
namespace {

// Number of completions that a worker dequeues at a time. Large enough to amortize locking, and
// small enough to spread a burst across workers.
constexpr size_t kCompletionBatchSize = 32;

}  // namespace

CompletionPool::CompletionPool(WorkerFactory& workers, size_t worker_count) {
  for (size_t i = 0; i < worker_count; ++i)
    workers_.push_back(workers.New(WorkerKind::kCompletion));
}

void CompletionPool::Start() {
  for (size_t i = 0; i < workers_.size(); ++i) {
    workers_[i]->Start([this, i] { return RunOnce(i); });
  }
}

void CompletionPool::StopWorkers() {
  for (const auto& worker : workers_) worker->Stop();
}

void CompletionPool::Stop() {
  StopWorkers();
  while (RunOnce(0) == absl::ZeroDuration()) {
  }
}

void CompletionPool::Post(std::vector<Completion> completions) {
  if (completions.empty()) return;
  absl::InlinedVector<size_t, 8> workers_to_wake;
  {
    absl::MutexLock lock(&mutex_);
    for (auto begin = completions.begin(); begin != completions.end();) {
      const auto size = std::min<std::ptrdiff_t>(kCompletionBatchSize, completions.end() - begin);
      batches_.emplace_back(std::make_move_iterator(begin), std::make_move_iterator(begin + size));
      begin += size;
      if (idle_workers_.empty()) continue;
      workers_to_wake.push_back(idle_workers_.back());
      idle_workers_.pop_back();
    }
  }
  // Wake the workers after unlocking, because they immediately acquire the mutex.
  for (const size_t worker : workers_to_wake) workers_[worker]->Wake();
}

absl::Duration CompletionPool::RunOnce(size_t worker) {
  std::vector<Completion> batch;
  {
    absl::MutexLock lock(&mutex_);
    if (batches_.empty()) {
      idle_workers_.push_back(worker);
      return absl::InfiniteDuration();
    }
    batch = std::move(batches_.front());
    batches_.pop_front();
  }
  for (Completion& completion : batch) completion();
  return absl::ZeroDuration();
}

}  // namespace synod::group
