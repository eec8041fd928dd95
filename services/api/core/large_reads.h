// The reads whose answers are large: they run one after the other, and clients take turns. A client
// whose unread answers fill its share of the memory loses its turn until it has read some, so it
// waits alone.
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
#include "common/base/fair_pool.h"
#include "common/base/fair_share.h"
#include "common/base/memory_budget.h"

namespace synod::api {

class LargeReads {
 public:
  struct Limits {
    size_t share_bytes;  // one answer may go beyond it
    size_t reads_per_client;
    size_t reads;
  };

  // `answers` outlives it.
  LargeReads(const Limits& limits, const MemoryBudget* responses)
      : limits_(limits), responses_(*responses), slots_(limits.reads) {}

  // Runs `read` in the client's turn. False when too many wait: it is not taken.
  bool Post(ClientId id, std::function<void()> read);

  // The client has given back memory of its answers.
  void OnReleased(ClientId id);
  // Whether the client holds less than its share.
  bool HasCapacity(ClientId id) const { return responses_.HeldBy(id) < limits_.share_bytes; }

 private:
  struct Client {
    std::deque<std::function<void()>> reads;
    bool scheduled = false;  // one of its reads is with the thread
  };

  // Gives the client a turn if it is due one, and forgets a client that has nothing here.
  void Advance(ClientId id) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const Limits limits_;
  const MemoryBudget& responses_;
  absl::Mutex mutex_;
  std::map<ClientId, Client> clients_ ABSL_GUARDED_BY(mutex_);
  FairShare slots_ ABSL_GUARDED_BY(mutex_);
  FairPool thread_{1, std::numeric_limits<size_t>::max()};  // slots_ bounds its queue.
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CORE_LARGE_READS_H_
