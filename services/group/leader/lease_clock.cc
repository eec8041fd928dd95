#include "services/group/leader/lease_clock.h"

#include <algorithm>

#include "common/check.h"

namespace synod::group {
namespace {

// Goes into one command of the log.
constexpr size_t kMostAtOnce = 1000;

absl::Duration UntilNote(absl::Duration wanted) {
  return std::clamp(wanted, absl::Seconds(2), absl::Minutes(5));
}

}  // namespace

const LeaseClock::Running* LeaseClock::Find(int64_t id) const {
  const auto found = leases_.find(id);
  return found == leases_.end() ? nullptr : &found->second;
}

void LeaseClock::Grant(int64_t id, int64_t ttl, absl::Duration now) {
  Forget(id);
  Start(leases_.emplace(id, Running{.ttl = ttl}).first, now, absl::Seconds(ttl));
}

void LeaseClock::TakeOver(const kv::Lease& lease, absl::Duration now, absl::Duration extension) {
  const auto [added, is_new] = leases_.emplace(lease.id, Running{.ttl = lease.ttl});
  if (!is_new) return;
  const bool less = lease.remaining != 0;
  if (less) added->second.noted = Noted::kLess;
  Start(added, now, absl::Seconds(less ? lease.remaining : lease.ttl) + extension);
}

void LeaseClock::Renew(int64_t id, absl::Duration now) {
  const auto lease = leases_.find(id);
  SYNOD_CHECK(lease != leases_.end() && !lease->second.ending &&
              lease->second.noted != Noted::kChanging)
      << id;
  ends_.erase({lease->second.end, id});
  Start(lease, now, absl::Seconds(lease->second.ttl));
}

void LeaseClock::Forget(int64_t id) {
  const auto lease = leases_.find(id);
  if (lease == leases_.end()) return;
  ends_.erase({lease->second.end, id});
  leases_.erase(lease);
}

void LeaseClock::Start(Leases::iterator lease, absl::Duration now, absl::Duration time) {
  lease->second.end = now + time;
  lease->second.note_at = now + UntilNote(time / 2);
  ends_.insert({now + time, lease->first});
}

std::vector<int64_t> LeaseClock::TakeEnded(absl::Duration now, size_t most) {
  std::vector<int64_t> ended;
  while (!ends_.empty() && ends_.begin()->first <= now && ended.size() < most) {
    ended.push_back(ends_.begin()->second);
    leases_.find(ended.back())->second.ending = true;
    ends_.erase(ends_.begin());
  }
  return ended;
}

void LeaseClock::EndAgain(int64_t id, absl::Duration at) {
  const auto lease = leases_.find(id);
  if (lease != leases_.end() && lease->second.ending) ends_.insert({lease->second.end = at, id});
}

LeaseClock::Rests LeaseClock::TakeRests(int64_t from, absl::Duration now) {
  Rests rests;
  size_t looked_at = 0;
  for (auto lease = leases_.lower_bound(from); lease != leases_.end(); ++lease) {
    if (++looked_at > kMostAtOnce) {
      rests.next = lease->first;
      break;
    }
    Running& running = lease->second;
    if (now < running.note_at || running.ending || running.noted == Noted::kChanging) continue;
    // Rounded up: too long does no harm.
    const int64_t left = absl::ToInt64Seconds(absl::Ceil(running.end - now, absl::Seconds(1)));
    if (left <= 0 || left >= running.ttl) continue;
    running.noted = Noted::kChanging;
    running.note_at = now + UntilNote(absl::Seconds(left) / 4);
    rests.leases.push_back({lease->first, left});
  }
  return rests;
}

void LeaseClock::Note(int64_t id, Noted noted) {
  const auto lease = leases_.find(id);
  if (lease != leases_.end()) lease->second.noted = noted;
}

}  // namespace synod::group
