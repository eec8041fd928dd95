#include "common/memory_budget.h"

#include <algorithm>

#include "absl/time/time.h"

namespace synod {
namespace {

constexpr absl::Duration kGiveUpCheck = absl::Milliseconds(20);

}  // namespace

bool MemoryBudget::Resize(ClientId client, size_t from, size_t to) {
  absl::MutexLock lock(&mutex_);
  size_t& held = held_[client];
  const size_t other_calls = held - from;
  const bool granted = to <= from || to - from + std::min(other_calls, total_ / 4) <= free_;
  if (granted) {
    held = other_calls + to;
    free_ = free_ + from - to;
  } else if (other_calls <= total_ - free_ - held) {
    ++shortages_;
  }
  if (held == 0) held_.erase(client);
  if (to < from) given_back_.SignalAll();
  return granted;
}

bool MemoryBudget::Await(ClientId client, size_t bytes, absl::FunctionRef<bool()> give_up) {
  absl::MutexLock lock(&mutex_);
  while (bytes > free_) {
    ++shortages_;
    if (give_up()) return false;
    given_back_.WaitWithTimeout(&mutex_, kGiveUpCheck);
  }
  free_ -= bytes;
  if (bytes > 0) held_[client] += bytes;
  return true;
}

size_t MemoryBudget::HeldBy(ClientId client) const {
  absl::MutexLock lock(&mutex_);
  const auto held = held_.find(client);
  return held == held_.end() ? 0 : held->second;
}

}  // namespace synod
