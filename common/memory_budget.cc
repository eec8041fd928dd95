#include "common/memory_budget.h"

#include "absl/time/time.h"

namespace synod {
namespace {

constexpr absl::Duration kGiveUpCheck = absl::Milliseconds(20);

}  // namespace

bool MemoryBudget::Resize(const ClientId& client, size_t from, size_t to) {
  absl::MutexLock lock(&mutex_);
  const bool granted = shares_.Resize(client, from, to);
  if (!granted) {
    const size_t held = shares_.HeldBy(client);
    if (held - from <= shares_.used() - held) ++shortages_;
  }
  if (to < from) given_back_.SignalAll();
  return granted;
}

bool MemoryBudget::Await(const ClientId& client, size_t bytes, absl::FunctionRef<bool()> give_up) {
  absl::MutexLock lock(&mutex_);
  while (!shares_.Acquire(client, bytes)) {
    ++shortages_;
    if (give_up()) return false;
    given_back_.WaitWithTimeout(&mutex_, kGiveUpCheck);
  }
  return true;
}

size_t MemoryBudget::HeldBy(const ClientId& client) const {
  absl::MutexLock lock(&mutex_);
  return shares_.HeldBy(client);
}

}  // namespace synod
