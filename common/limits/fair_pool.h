// A thread pool that serves clients round-robin. A client that queues many tasks delays only
// itself.
//
// A FairQueue determines the order in which tasks run, and a FairShare divides the queue's capacity
// among the clients.
//
// Thread safety: Post() may be called from any thread.
#ifndef SYNOD_COMMON_LIMITS_FAIR_POOL_H_
#define SYNOD_COMMON_LIMITS_FAIR_POOL_H_

#include <cstddef>
#include <functional>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/limits/client_id.h"
#include "common/limits/fair_queue.h"
#include "common/limits/fair_share.h"
#include "common/thread/work_pool.h"

namespace synod {

class FairPool {
 public:
  // `max_queued` limits the number of tasks that have not started. See WorkPool for the other
  // arguments. The destructor runs all queued tasks.
  FairPool(const char* name, int max_threads, size_t max_queued);

  // Queues `work`. If the client has used up its share of the queue, drops `work` and returns
  // false.
  bool Post(const ClientId& client, std::function<void()> work);

 private:
  struct Task {
    ClientId client;
    std::function<void()> work;
  };

  void RunNext();

  absl::Mutex mutex_;
  FairShare queue_slots_ ABSL_GUARDED_BY(mutex_);
  FairQueue<Task> tasks_ ABSL_GUARDED_BY(mutex_);
  WorkPool workers_;  // Holds one RunNext() call per queued task.
};

}  // namespace synod

#endif  // SYNOD_COMMON_LIMITS_FAIR_POOL_H_
