#include "services/api/write_queue.h"

#include <algorithm>
#include <utility>

#include "common/check.h"
#include "services/kv/apply_cost.h"

namespace synod::api {
namespace {

constexpr int64_t kMaxClientCostInFlight = kv::kMaxApplyCost;
constexpr int64_t kMaxTotalCostInFlight = 4 * kv::kMaxApplyCost;

// The apply time that kv::kMaxApplyCost stands for.
constexpr absl::Duration kPredictedApplyTime = absl::Milliseconds(10);
constexpr int kPauseFactor = 3;
// Keeps a stall of the process or its disk from locking a client out.
constexpr absl::Duration kMaxClientPause = absl::Seconds(3);

}  // namespace

bool WriteQueue::Add(Write write) {
  if (!slots_.Acquire(write.charge.client)) return false;
  Account& account = accounts_[write.charge.client];
  if (account.waiting.empty()) rotation_.push_back(&account);
  account.waiting.push_back(std::move(write));
  return true;
}

std::vector<WriteQueue::Write> WriteQueue::TakeReady(absl::Duration now) {
  std::vector<Write> ready;
  for (auto turn = rotation_.begin(); turn != rotation_.end();) {
    Account& account = **turn;
    const Charge charge = account.waiting.front().charge;
    if (now < account.paused_until ||
        account.cost_in_flight + charge.cost > kMaxClientCostInFlight) {
      ++turn;
      continue;
    }
    // Cheaper writes must not overtake this one, or it might never fit.
    if (cost_in_flight_ + charge.cost > kMaxTotalCostInFlight) break;
    cost_in_flight_ += charge.cost;
    account.cost_in_flight += charge.cost;
    slots_.Release(charge.client);
    ready.push_back(std::move(account.waiting.front()));
    account.waiting.pop_front();
    if (!account.waiting.empty()) rotation_.push_back(&account);
    turn = rotation_.erase(turn);
  }
  return ready;
}

std::vector<WriteQueue::Write> WriteQueue::TakeExpired(absl::Duration now) {
  std::vector<Write> expired;
  for (Account* account : rotation_) {
    for (auto write = account->waiting.begin(); write != account->waiting.end();) {
      if (write->deadline > now) {
        ++write;
        continue;
      }
      slots_.Release(write->charge.client);
      expired.push_back(std::move(*write));
      write = account->waiting.erase(write);
    }
  }
  rotation_.remove_if([](const Account* account) { return account->waiting.empty(); });
  std::erase_if(accounts_, [now](const auto& entry) { return entry.second.IsIdle(now); });
  return expired;
}

void WriteQueue::Finish(const Charge& charge, absl::Duration apply_time, absl::Duration now) {
  const auto entry = accounts_.find(charge.client);
  SYNOD_CHECK(entry != accounts_.end()) << "a write finished that was not started";
  Account& account = entry->second;
  cost_in_flight_ -= charge.cost;
  account.cost_in_flight -= charge.cost;
  const absl::Duration pause = kPauseFactor * (apply_time - kPredictedApplyTime);
  if (pause > absl::ZeroDuration()) {
    account.paused_until =
        std::min(std::max(account.paused_until, now) + pause, now + kMaxClientPause);
  }
  if (account.IsIdle(now)) accounts_.erase(entry);
}

}  // namespace synod::api
