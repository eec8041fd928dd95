// A memory limit that is shared by all calls. It is divided among clients as described in
// fair_share.h.
#ifndef SYNOD_COMMON_LIMITS_MEMORY_BUDGET_H_
#define SYNOD_COMMON_LIMITS_MEMORY_BUDGET_H_

#include <atomic>
#include <cstddef>
#include <cstdint>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/limits/client_id.h"
#include "common/limits/fair_share.h"

namespace synod {

// Thread-safe.
class MemoryBudget {
 public:
  explicit MemoryBudget(size_t bytes) : shares_(bytes) {}
  MemoryBudget(size_t bytes, const FairShare::Reserves& reserves) : shares_(bytes, reserves) {}

  // Changes a call's reservation from `old_bytes` to `new_bytes`. Returns false without changing
  // anything if the increase is denied.
  bool Resize(const ClientId& client, size_t old_bytes, size_t new_bytes);

  size_t HeldBy(const ClientId& client) const;
  size_t used() const;

  // Returns a counter that increases whenever memory is in short supply. It increases when a
  // reservation is denied and the other clients hold at least as much memory as the requesting
  // client.
  uint64_t shortage_count() const { return shortage_count_.load(std::memory_order_relaxed); }

  // Increases shortage_count(), on behalf of a call that is waiting for memory.
  void ReportShortage() { ++shortage_count_; }

 private:
  mutable absl::Mutex mutex_;
  FairShare shares_ ABSL_GUARDED_BY(mutex_);
  std::atomic<uint64_t> shortage_count_{0};
};

// The part of a MemoryBudget that one call has reserved. The destructor releases it.
//
// Thread safety: one thread at a time.
class MemoryShare {
 public:
  // A null `budget` is unlimited. Reservations smaller than `min_charged_bytes` are not charged to
  // the budget, because the limit on concurrent calls already bounds their total size.
  MemoryShare(MemoryBudget* budget, const ClientId& client, size_t min_charged_bytes = 0)
      : budget_(budget), client_(client), min_charged_bytes_(min_charged_bytes) {}
  MemoryShare(const MemoryShare&) = delete;
  MemoryShare& operator=(const MemoryShare&) = delete;
  ~MemoryShare() { Resize(0); }

  // Sets the reservation to `bytes`. Returns false without changing anything if the budget denies
  // it.
  bool Resize(size_t bytes) {
    if (bytes < min_charged_bytes_ || budget_ == nullptr) bytes = 0;
    if (bytes != charged_bytes_ && !budget_->Resize(client_, charged_bytes_, bytes)) return false;
    charged_bytes_ = bytes;
    return true;
  }

  // Releases the current reservation. Future reservations are charged to `client`.
  void Reassign(const ClientId& client) {
    Resize(0);
    client_ = client;
  }

  const ClientId& client() const { return client_; }
  MemoryBudget* budget() const { return budget_; }
  // Returns the budget, or null if nothing is charged to it.
  const MemoryBudget* charged_budget() const { return charged_bytes_ > 0 ? budget_ : nullptr; }
  // Returns the number of bytes charged to the budget.
  size_t charged_bytes() const { return charged_bytes_; }

 private:
  MemoryBudget* const budget_;
  ClientId client_;
  const size_t min_charged_bytes_;
  size_t charged_bytes_ = 0;
};

}  // namespace synod

#endif  // SYNOD_COMMON_LIMITS_MEMORY_BUDGET_H_
