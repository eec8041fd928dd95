// A multi-producer, single-consumer queue that feeds a worker. The worker dequeues all items at
// once.
//
// Each item has a cost, such as its size in bytes. The backlog is the total cost of the items that
// the worker has not yet marked as done. The mailbox is unbounded because chosen values and Paxos
// promises must not be dropped partway through the pipeline. Instead, the node checks backlog()
// before it admits new work.
//
// Thread safety: Post(), PostAll() and backlog() are thread-safe. Only the worker calls Take() and
// MarkDone().
#ifndef SYNOD_SERVICES_REPLICATION_GROUP_RUNTIME_MAILBOX_H_
#define SYNOD_SERVICES_REPLICATION_GROUP_RUNTIME_MAILBOX_H_

#include <atomic>
#include <cstddef>
#include <iterator>
#include <utility>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "services/replication/group/runtime/worker.h"

namespace synod::group {

template <class T>
class Mailbox {
 public:
  // `worker` must outlive the mailbox.
  explicit Mailbox(Worker* worker) : worker_(worker) {}

  // Queues `item`. Adds `cost` to the backlog. The worker later subtracts the cost by calling
  // MarkDone().
  void Post(T item, size_t cost = 1) {
    // Add the cost before publishing the item, so that MarkDone() cannot underflow the backlog.
    backlog_.fetch_add(cost, std::memory_order_relaxed);
    {
      absl::MutexLock lock(&mutex_);
      items_.push_back(std::move(item));
    }
    worker_->Wake();
  }

  // Queues all `items`, using `cost_of` to compute the cost of each item.
  template <class CostOf>
  void PostAll(std::vector<T> items, CostOf cost_of) {
    size_t cost = 0;
    for (const T& item : items) cost += cost_of(item);
    backlog_.fetch_add(cost, std::memory_order_relaxed);
    {
      absl::MutexLock lock(&mutex_);
      if (items_.empty()) {
        items_ = std::move(items);
      } else {
        std::move(items.begin(), items.end(), std::back_inserter(items_));
      }
    }
    worker_->Wake();
  }

  // Removes and returns all queued items.
  std::vector<T> Take() {
    absl::MutexLock lock(&mutex_);
    return std::exchange(items_, {});
  }

  // Marks items with a total cost of `cost` as processed.
  void MarkDone(size_t cost) { backlog_.fetch_sub(cost, std::memory_order_relaxed); }

  size_t backlog() const { return backlog_.load(std::memory_order_relaxed); }

 private:
  Worker* const worker_;
  absl::Mutex mutex_;
  std::vector<T> items_ ABSL_GUARDED_BY(mutex_);
  std::atomic<size_t> backlog_{0};
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_REPLICATION_GROUP_RUNTIME_MAILBOX_H_
