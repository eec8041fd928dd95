// The memory that the calls of all clients may hold together, divided by the rule of fair_share.h.
#ifndef SYNOD_COMMON_BASE_MEMORY_BUDGET_H_
#define SYNOD_COMMON_BASE_MEMORY_BUDGET_H_

#include <atomic>
#include <cstddef>
#include <cstdint>

#include "absl/base/thread_annotations.h"
#include "absl/functional/function_ref.h"
#include "absl/synchronization/mutex.h"
#include "common/base/client_id.h"
#include "common/base/fair_share.h"
#include "common/base/steady_wait.h"

namespace synod {

// Thread-safe.
class MemoryBudget {
 public:
  explicit MemoryBudget(size_t bytes) : shares_(bytes) {}
  MemoryBudget(size_t bytes, const FairShare::Reserves& reserves) : shares_(bytes, reserves) {}

  // A call that holds `from` bytes is to hold `to`. False, and nothing changes, when it cannot have
  // so many.
  bool Resize(const ClientId& client, size_t from, size_t to);

  // Waits until the client may have `bytes` more, and takes them.
  // False when `give_up` says that nobody wants them any more.
  bool Await(const ClientId& client, size_t bytes, absl::FunctionRef<bool()> is_cancelled);

  size_t HeldBy(const ClientId& client) const;

  // How often a call was refused while others held at least as much as its own client; rises while
  // one is in Await.
  uint64_t shortages() const { return shortages_.load(std::memory_order_relaxed); }

 private:
  mutable absl::Mutex mutex_;
  SteadyCondVar released_;
  FairShare shares_ ABSL_GUARDED_BY(mutex_);
  std::atomic<uint64_t> shortages_{0};
};

// What one call holds; it goes back with it.
//
// Thread-safety: one thread at a time.
class MemoryShare {
 public:
  // Of no budget there is always enough. A share below `uncounted` bytes takes nothing: the number
  // of calls bounds those.
  MemoryShare(MemoryBudget* budget, const ClientId& client, size_t uncounted = 0)
      : budget_(budget), client_(client), uncounted_(uncounted) {}
  MemoryShare(const MemoryShare&) = delete;
  MemoryShare& operator=(const MemoryShare&) = delete;
  ~MemoryShare() { Resize(0); }

  // False, and nothing changes, when the call cannot have so much.
  bool Resize(size_t bytes) {
    if (bytes < uncounted_ || budget_ == nullptr) bytes = 0;
    if (bytes != taken_ && !budget_->Resize(client_, taken_, bytes)) return false;
    taken_ = bytes;
    return true;
  }

  // MemoryBudget::Await for so many more. Precondition: there is a budget.
  bool Await(size_t bytes, absl::FunctionRef<bool()> is_cancelled) {
    if (!budget_->Await(client_, bytes, is_cancelled)) return false;
    taken_ += bytes;
    return true;
  }

  // Releases everything, and charges later calls of Resize() and Await() to `client`.
  void Reassign(const ClientId& client) {
    Resize(0);
    client_ = client;
  }

  const ClientId& client() const { return client_; }
  // Of the budget.
  size_t taken() const { return taken_; }
  // The budget's.
  uint64_t shortages() const { return budget_ == nullptr ? 0 : budget_->shortages(); }

 private:
  MemoryBudget* const budget_;
  ClientId client_;
  const size_t uncounted_;
  size_t taken_ = 0;
};

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_MEMORY_BUDGET_H_
