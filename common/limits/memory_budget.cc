#include "common/limits/memory_budget.h"

namespace synod {

bool MemoryBudget::Resize(const ClientId& client, size_t old_bytes, size_t new_bytes) {
  absl::MutexLock lock(&mutex_);
  const bool granted = shares_.Resize(client, old_bytes, new_bytes);
  if (!granted) {
    const size_t held_bytes = shares_.HeldBy(client);  // See shortage_count() for the rule below.
    if (held_bytes - old_bytes <= shares_.used() - held_bytes) ++shortage_count_;
  }
  return granted;
}

size_t MemoryBudget::used() const {
  absl::MutexLock lock(&mutex_);
  return shares_.used();
}

size_t MemoryBudget::HeldBy(const ClientId& client) const {
  absl::MutexLock lock(&mutex_);
  return shares_.HeldBy(client);
}

}  // namespace synod
