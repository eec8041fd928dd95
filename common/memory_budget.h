// The memory that the calls of all clients may hold together.
//
// A call gets more only if as much stays free as the other calls of its client hold, or a quarter
// of all. So one client with many calls takes three quarters, the next one half of the rest, and a
// single call may still have all. After Choudhury and Hahne, "Dynamic Queue Length Thresholds for
// Shared-Memory Packet Switches", 1998.
#ifndef SYNOD_COMMON_MEMORY_BUDGET_H_
#define SYNOD_COMMON_MEMORY_BUDGET_H_

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <unordered_map>

#include "absl/base/thread_annotations.h"
#include "absl/functional/function_ref.h"
#include "absl/synchronization/mutex.h"
#include "common/steady_wait.h"

namespace synod {

// The same for all calls of one client.
enum class ClientId : size_t {};

// Thread-safe.
class MemoryBudget {
 public:
  explicit MemoryBudget(size_t bytes) : total_(bytes), free_(bytes) {}

  // A call that holds `from` bytes is to hold `to`. False, and nothing changes, when it cannot have
  // so many.
  bool Resize(ClientId client, size_t from, size_t to);

  // Waits for `bytes` to be free and takes them, whatever the client holds: the caller bounds that.
  // False when `give_up` says that nobody wants them any more.
  bool Await(ClientId client, size_t bytes, absl::FunctionRef<bool()> give_up);

  size_t HeldBy(ClientId client) const;

  // How often a call was refused while others held at least as much as its own client; rises while
  // one is in Await.
  uint64_t shortages() const { return shortages_.load(std::memory_order_relaxed); }

 private:
  const size_t total_;
  mutable absl::Mutex mutex_;
  SteadyCondVar given_back_;
  size_t free_ ABSL_GUARDED_BY(mutex_);
  std::unordered_map<ClientId, size_t> held_ ABSL_GUARDED_BY(mutex_);  // never zero
  std::atomic<uint64_t> shortages_{0};
};

// What one call holds; it goes back with it.
//
// Thread-safety: one thread at a time.
class MemoryShare {
 public:
  // Of no budget there is always enough. A share below `uncounted` bytes takes nothing: the number
  // of calls bounds those.
  MemoryShare(MemoryBudget* budget, ClientId client, size_t uncounted = 0)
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
  bool Await(size_t bytes, absl::FunctionRef<bool()> give_up) {
    if (!budget_->Await(client_, bytes, give_up)) return false;
    taken_ += bytes;
    return true;
  }

  ClientId client() const { return client_; }
  // Of the budget.
  size_t taken() const { return taken_; }
  // The budget's.
  uint64_t shortages() const { return budget_ == nullptr ? 0 : budget_->shortages(); }

 private:
  MemoryBudget* const budget_;
  const ClientId client_;
  const size_t uncounted_;
  size_t taken_ = 0;
};

}  // namespace synod

#endif  // SYNOD_COMMON_MEMORY_BUDGET_H_
