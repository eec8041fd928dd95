// Schedules reads that take long or have large responses. A read cannot be preempted, so there are
// two threads, and each principal uses only one of them. Clients take turns.
//
// A response counts toward its client's memory limit until the client has received it. A client
// that has reached its limit is skipped until it receives some of its responses, so a slow client
// does not delay the others. A read never waits for memory on these threads.
//
// Thread safety: all methods may be called from any thread.
#ifndef SYNOD_SERVICES_API_SCHEDULING_LARGE_READS_H_
#define SYNOD_SERVICES_API_SCHEDULING_LARGE_READS_H_

#include <array>
#include <cstddef>
#include <deque>
#include <functional>
#include <limits>
#include <map>
#include <set>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/limits/fair_pool.h"
#include "common/limits/fair_share.h"
#include "common/limits/memory_budget.h"

namespace synod::api {

class LargeReadScheduler {
 public:
  struct Limits {
    size_t max_bytes_per_client;  // May be exceeded by the size of one response.
    size_t max_reads;
  };

  // `response_budget` must outlive this object.
  LargeReadScheduler(const Limits& limits, const MemoryBudget* response_budget)
      : limits_(limits), response_budget_(*response_budget), queue_slots_(limits.max_reads) {}

  // Queues `read` for the client. Returns false and drops `read` if the queue is full. A read that
  // already `has_memory` precedes the client's other reads, and runs regardless of its limit.
  bool Post(ClientId id, std::function<void()> read, bool has_memory = false);

  // Must be called when some of the client's response memory has been released.
  void OnMemoryReleased(ClientId id);
  // Returns whether the client is below its memory limit.
  bool HasCapacity(ClientId id) const {
    return response_budget_.HeldBy(id) < limits_.max_bytes_per_client;
  }

 private:
  struct Client {
    std::deque<std::function<void()>> queued_reads;
    std::ptrdiff_t reads_with_memory = 0;  // They are at the front of the queue.
    bool has_scheduled_read = false;       // One of the client's reads has been posted to a lane.
  };

  struct Lane {
    std::multiset<uint64_t> principals;  // One entry per scheduled read. Guarded by `mutex_`.
    // `queue_slots_` limits the queue.
    FairPool worker{"large-read", 1, std::numeric_limits<size_t>::max()};
  };

  // Returns the lane that `principal` is already using, or else the one with fewer reads.
  Lane& LaneOf(uint64_t principal) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Schedules the client's next read, unless the client already has a read scheduled or has reached
  // its memory limit. Removes the client if it has no reads left.
  void ScheduleNextRead(ClientId id) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const Limits limits_;
  const MemoryBudget& response_budget_;
  absl::Mutex mutex_;
  std::map<ClientId, Client> clients_ ABSL_GUARDED_BY(mutex_);
  FairShare queue_slots_ ABSL_GUARDED_BY(mutex_);
  std::array<Lane, 2> lanes_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_SCHEDULING_LARGE_READS_H_
