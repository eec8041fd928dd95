// The resources of the reads that the root gathers from several shards (gatherer.h). They
// are separate from those of other reads, which a dead shard must not affect.
//
// Thread safety: thread-safe.
#ifndef SYNOD_SERVICES_SHARDING_CALLS_GATHER_BUDGETS_H_
#define SYNOD_SERVICES_SHARDING_CALLS_GATHER_BUDGETS_H_

#include <cstddef>
#include <map>
#include <string>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/limits/memory_budget.h"
#include "services/api/call/server_options.h"

namespace synod::sharding {

class GatherBudgets {
 public:
  explicit GatherBudgets(const api::BufferMemory& memory)
      : pieces_(memory.Grow(kMaxPieces)), lease_keys_(memory.one_read()) {}

  // Counts the pieces of responses that are being fetched.
  MemoryBudget& pieces() { return pieces_; }

  // Counts the bytes of the collected keys of leases. One call may use half of the budget.
  MemoryBudget& lease_keys() { return lease_keys_; }

  // Counts the calls in flight to `shard`, which share the connection for pages of reads.
  MemoryBudget& calls(const std::string& shard) {
    absl::MutexLock lock(&mutex_);
    return calls_.try_emplace(shard, kMaxCallsPerShard).first->second;
  }

 private:
  static constexpr size_t kMaxPieces = 32;
  static constexpr size_t kMaxCallsPerShard = 32;

  MemoryBudget pieces_;
  MemoryBudget lease_keys_;
  absl::Mutex mutex_;
  std::map<std::string, MemoryBudget> calls_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_CALLS_GATHER_BUDGETS_H_
