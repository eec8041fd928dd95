#include "services/group/leader/lease_clock.h"

#include <algorithm>

#include "common/check.h"

namespace synod::group {
namespace {

// Goes into one command of the log.
constexpr size_t kMaxCheckpointPage = 1000;

// Bounds on how long a lease that is not renewed goes without a checkpoint.
constexpr absl::Duration kMinCheckpointDelay = absl::Seconds(2);
constexpr absl::Duration kMaxCheckpointDelay = absl::Minutes(5);

}  // namespace

const LeaseClock::Running* LeaseClock::Find(int64_t id) const {
  const auto found = leases_.find(id);
  return found == leases_.end() ? nullptr : &found->second;
}

void LeaseClock::Grant(GrantRef ref, int64_t ttl, absl::Duration now) {
  if (const Running* old = Find(ref.id)) Forget({ref.id, old->grant});
  const auto added = leases_.emplace(ref.id, Running{.grant = ref.grant, .ttl = ttl}).first;
  Start(added, now + absl::Seconds(ttl), now + kMinCheckpointDelay);
}

void LeaseClock::TakeOver(const kv::Lease& lease, absl::Duration now, absl::Duration extension) {
  const auto [added, is_new] =
      leases_.emplace(lease.id, Running{.grant = lease.grant, .ttl = lease.ttl});
  if (!is_new) return;
  const bool less = lease.remaining != 0;
  if (less) added->second.noted = Noted::kLess;
  Start(added, now + absl::Seconds(less ? lease.remaining : lease.ttl) + extension, now);
}

void LeaseClock::Renew(int64_t id, absl::Duration now) {
  const auto lease = leases_.find(id);
  SYNOD_CHECK(lease != leases_.end() && !lease->second.ending &&
              lease->second.noted != Noted::kChanging)
      << id;
  ends_.erase({lease->second.end, id});
  const absl::Duration ttl = absl::Seconds(lease->second.ttl);
  Start(lease, now + ttl, now + std::clamp(ttl / 2, kMinCheckpointDelay, kMaxCheckpointDelay));
}

void LeaseClock::Forget(GrantRef ref) {
  const auto lease = Locate(ref);
  if (lease == leases_.end()) return;
  ends_.erase({lease->second.end, ref.id});
  leases_.erase(lease);
}

LeaseClock::Leases::iterator LeaseClock::Locate(GrantRef ref) {
  const auto lease = leases_.find(ref.id);
  return lease != leases_.end() && lease->second.grant == ref.grant ? lease : leases_.end();
}

void LeaseClock::Start(Leases::iterator lease, absl::Duration end, absl::Duration note_at) {
  lease->second.end = end;
  lease->second.note_at = note_at;
  ends_.insert({end, lease->first});
}

std::vector<GrantRef> LeaseClock::TakeEnded(absl::Duration now, size_t most) {
  std::vector<GrantRef> ended;
  while (!ends_.empty() && ends_.begin()->first <= now && ended.size() < most) {
    auto& [id, lease] = *leases_.find(ends_.begin()->second);
    lease.ending = true;
    ended.push_back({id, lease.grant});
    ends_.erase(ends_.begin());
  }
  return ended;
}

void LeaseClock::EndAgain(GrantRef ref, absl::Duration at) {
  const auto lease = Locate(ref);
  if (lease == leases_.end() || !lease->second.ending) return;
  lease->second.end = at;
  ends_.insert({at, ref.id});
}

LeaseClock::CheckpointPage LeaseClock::TakeCheckpoints(int64_t from, absl::Duration now) {
  CheckpointPage page;
  size_t scanned = 0;
  for (auto lease = leases_.lower_bound(from); lease != leases_.end(); ++lease) {
    if (++scanned > kMaxCheckpointPage) {
      page.next = lease->first;
      break;
    }
    Running& running = lease->second;
    if (running.ending) continue;
    if (running.noted == Noted::kLess) {
      page.earliest_end = std::min(page.earliest_end.value_or(running.end), running.end);
    } else if (running.noted == Noted::kWhole && now >= running.note_at) {
      running.noted = Noted::kChanging;
      page.due.push_back({{lease->first, running.grant}, running.end});
    }
  }
  return page;
}

void LeaseClock::Note(GrantRef ref, Noted noted) {
  const auto lease = Locate(ref);
  if (lease != leases_.end()) lease->second.noted = noted;
}

}  // namespace synod::group
