// Runs reads with large responses one at a time, in round-robin order across clients. A client
// whose unread responses fill its memory share is skipped until it consumes some of them, so it
// does not delay other clients.
//
// Thread-safe.
#ifndef SYNOD_SERVICES_API_CORE_LARGE_READS_H_
#define SYNOD_SERVICES_API_CORE_LARGE_READS_H_

#include <cstddef>
#include <deque>
#include <functional>
#include <limits>
#include <map>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/limits/fair_pool.h"
#include "common/limits/fair_share.h"
#include "common/limits/memory_budget.h"

namespace synod::api {

class LargeReadScheduler {
 public:
  struct Limits {
    size_t max_bytes_per_client;  // Per-client memory limit. May be exceeded by one response.
    size_t max_reads_per_client;
    size_t max_reads;
  };

  // `responses` must outlive this object.
  LargeReadScheduler(const Limits& limits, const MemoryBudget* responses)
      : limits_(limits), response_budget_(*responses), queue_slots_(limits.max_reads) {}

  // Queues `read` for the client. Returns false and drops `read` if the queue is full.
  bool Post(ClientId id, std::function<void()> read);

  // Must be called when the client has released response memory.
  void OnMemoryReleased(ClientId id);
  // Returns whether the client is below its memory limit.
  bool HasCapacity(ClientId id) const {
    return response_budget_.HeldBy(id) < limits_.max_bytes_per_client;
  }

 private:
  struct Client {
    std::deque<std::function<void()>> reads;
    bool scheduled = false;  // One of the client's reads has been posted to `thread_`.
  };

  // Schedules the client's next read if it is eligible. Removes the client if it is idle.
  void ScheduleNextRead(ClientId id) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const Limits limits_;
  const MemoryBudget& response_budget_;
  absl::Mutex mutex_;
  std::map<ClientId, Client> clients_ ABSL_GUARDED_BY(mutex_);
  FairShare queue_slots_ ABSL_GUARDED_BY(mutex_);
  FairPool thread_{1, std::numeric_limits<size_t>::max()};  // Bounded by `queue_slots_`.
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CORE_LARGE_READS_H_
