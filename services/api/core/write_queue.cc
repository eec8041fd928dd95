#include "services/api/core/write_queue.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"
#include "services/kv/command/apply_cost.h"

namespace synod::api {
namespace {

constexpr int64_t kMaxClientCostInFlight = kv::kMaxApplyCost;
constexpr int64_t kMaxTotalCostInFlight = 4 * kv::kMaxApplyCost;

// Expected apply time of a write that costs kv::kMaxApplyCost. See write_queue.h for costs.
constexpr absl::Duration kMaxExpectedApplyTime = absl::Milliseconds(10);
constexpr int kPauseFactor = 3;  // A client is paused for this multiple of the excess apply time.
// Maximum time for which a client is paused after a slow write. A process or disk stall can make
// one write look very slow. Without this limit, such a stall could lock the client out for a long
// time.
constexpr absl::Duration kMaxClientPause = absl::Seconds(3);

}  // namespace

bool WriteQueue::Add(Write write, absl::Duration now) {
  if (!queue_slots_.Acquire(write.charge.client)) return false;
  Account& account = accounts_[write.charge.client];
  account.waiting_writes.push_back(std::move(write));
  Schedule(account, now);
  return true;
}

void WriteQueue::Schedule(Account& account, absl::Duration now) {
  if (account.scheduled || !account.CanStart(now)) return;
  account.scheduled = true;
  run_queue_.Push(account.waiting_writes.front().charge.client, &account);
}

bool WriteQueue::Account::CanStart(absl::Duration now) const {
  return !waiting_writes.empty() && paused_until <= now &&
         cost_in_flight + waiting_writes.front().charge.cost <= kMaxClientCostInFlight;
}

std::vector<WriteQueue::Write> WriteQueue::TakeReady(absl::Duration now) {
  std::vector<Write> ready;
  while (next_account_ != nullptr || !run_queue_.empty()) {
    if (next_account_ == nullptr) next_account_ = run_queue_.Pop();
    Account& account = *next_account_;
    // While the account was in the run queue, it may have been paused or its writes may have
    // expired.
    if (account.CanStart(now)) {
      const Charge charge = account.waiting_writes.front().charge;
      // Stop if this write would exceed the total cost limit. If cheaper writes were allowed to go
      // first, this write could starve.
      if (cost_in_flight_ + charge.cost > kMaxTotalCostInFlight) break;
      cost_in_flight_ += charge.cost;
      account.cost_in_flight += charge.cost;
      queue_slots_.Release(charge.client);
      ready.push_back(std::move(account.waiting_writes.front()));
      account.waiting_writes.pop_front();
    }
    next_account_ = nullptr;
    account.scheduled = false;
    Schedule(account, now);
  }
  return ready;
}

std::vector<WriteQueue::Write> WriteQueue::Poll(absl::Duration now) {
  std::vector<Write> expired;
  for (auto& [client, account] : accounts_) {
    for (auto write = account.waiting_writes.begin(); write != account.waiting_writes.end();) {
      if (write->deadline > now) {
        ++write;
        continue;
      }
      queue_slots_.Release(client);
      expired.push_back(std::move(*write));
      write = account.waiting_writes.erase(write);
    }
    Schedule(account, now);
  }
  std::erase_if(accounts_, [now](const auto& entry) { return entry.second.IsIdle(now); });
  return expired;
}

void WriteQueue::Finish(const Charge& charge, absl::Duration apply_time, absl::Duration now) {
  const auto entry = accounts_.find(charge.client);
  SYNOD_CHECK(entry != accounts_.end()) << "Finish() called for a write that was not started";
  Account& account = entry->second;
  cost_in_flight_ -= charge.cost;
  account.cost_in_flight -= charge.cost;
  const absl::Duration pause = kPauseFactor * (apply_time - kMaxExpectedApplyTime);
  if (pause > absl::ZeroDuration()) {
    account.paused_until =
        std::min(std::max(account.paused_until, now) + pause, now + kMaxClientPause);
  }
  Schedule(account, now);
  if (account.IsIdle(now)) accounts_.erase(entry);
}

}  // namespace synod::api
