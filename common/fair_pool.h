// A thread pool whose clients take turns, so that a client with a long queue delays only itself.
//
// Turns rotate among principals, within a principal among its connections, and so on down the
// levels of ClientId. The work of one client starts in the order in which it was posted. Queue
// slots are divided by FairShare.
//
// Thread-safety: Post() may be called from any thread.
#ifndef SYNOD_COMMON_FAIR_POOL_H_
#define SYNOD_COMMON_FAIR_POOL_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <list>
#include <memory>
#include <optional>
#include <unordered_map>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/client_id.h"
#include "common/fair_share.h"
#include "common/work_pool.h"

namespace synod {

class FairPool {
 public:
  // `max_queued` limits the work that has not started. Precondition: threads >= 1. The destructor
  // runs all queued work.
  FairPool(int threads, size_t max_queued);

  // Returns false, and drops the work, if the client's share of the queue is full.
  bool Post(const ClientId& client, std::function<void()> work);

 private:
  struct Task {
    ClientId client;
    std::function<void()> work;
  };

  // The queued work of one group. Only the last level has tasks, and only the others have members.
  struct Group {
    // Removes and returns the task whose turn it is. Precondition: !empty().
    Task Pop();
    bool empty() const { return tasks.empty() && rotation.empty(); }

    std::list<Task> tasks;
    std::unordered_map<uint64_t, std::unique_ptr<Group>> members;
    std::list<uint64_t> rotation;  // The keys of the members. The front one is next.
    // The next member to be served out of order. Moves from the latest arrival toward the front.
    std::optional<std::list<uint64_t>::iterator> newcomer;
    bool served_newcomer = false;  // The previous turn was taken out of order.
  };

  void RunNext();

  absl::Mutex mutex_;
  FairShare slots_ ABSL_GUARDED_BY(mutex_);
  Group root_ ABSL_GUARDED_BY(mutex_);
  WorkPool threads_;  // Has one RunNext() for each task.
};

}  // namespace synod

#endif  // SYNOD_COMMON_FAIR_POOL_H_
