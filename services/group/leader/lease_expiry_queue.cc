#include "services/group/leader/lease_expiry_queue.h"

#include <algorithm>

#include "common/base/check.h"

namespace synod::group {
namespace {

// Maximum number of leases per checkpoint command.
constexpr size_t kMaxCheckpointPage = 1000;

// Bounds on how long a lease that is not renewed goes without a checkpoint.
constexpr absl::Duration kMinCheckpointDelay = absl::Seconds(2);
constexpr absl::Duration kMaxCheckpointDelay = absl::Minutes(5);

}  // namespace

const LeaseExpiryQueue::Entry* LeaseExpiryQueue::Find(int64_t id) const {
  const auto found = leases_.find(id);
  return found == leases_.end() ? nullptr : &found->second;
}

void LeaseExpiryQueue::Grant(GrantRef ref, int64_t ttl, absl::Duration now) {
  if (const Entry* old = Find(ref.id)) Remove({ref.id, old->grant});
  const auto added = leases_.emplace(ref.id, Entry{.grant = ref.grant, .ttl = ttl}).first;
  Schedule(added, now + absl::Seconds(ttl), now + kMinCheckpointDelay);
}

void LeaseExpiryQueue::TakeOver(const kv::Lease& lease, absl::Duration now,
                                absl::Duration extension) {
  const auto [added, is_new] =
      leases_.emplace(lease.id, Entry{.grant = lease.grant, .ttl = lease.ttl});
  if (!is_new) return;
  const bool has_checkpoint = lease.remaining != 0;
  if (has_checkpoint) added->second.checkpoint_state = CheckpointState::kStored;
  Schedule(added, now + absl::Seconds(has_checkpoint ? lease.remaining : lease.ttl) + extension,
           now);
}

void LeaseExpiryQueue::Renew(int64_t id, absl::Duration now) {
  const auto lease = leases_.find(id);
  SYNOD_CHECK(lease != leases_.end() && !lease->second.revoking &&
              lease->second.checkpoint_state != CheckpointState::kPending)
      << id;
  expiries_.erase({lease->second.expiry, id});
  const absl::Duration ttl = absl::Seconds(lease->second.ttl);
  Schedule(lease, now + ttl, now + std::clamp(ttl / 2, kMinCheckpointDelay, kMaxCheckpointDelay));
}

void LeaseExpiryQueue::Remove(GrantRef ref) {
  const auto lease = Locate(ref);
  if (lease == leases_.end()) return;
  expiries_.erase({lease->second.expiry, ref.id});
  leases_.erase(lease);
}

LeaseExpiryQueue::Leases::iterator LeaseExpiryQueue::Locate(GrantRef ref) {
  const auto lease = leases_.find(ref.id);
  return lease != leases_.end() && lease->second.grant == ref.grant ? lease : leases_.end();
}

void LeaseExpiryQueue::Schedule(Leases::iterator lease, absl::Duration expiry,
                                absl::Duration checkpoint_at) {
  lease->second.expiry = expiry;
  lease->second.checkpoint_at = checkpoint_at;
  expiries_.insert({expiry, lease->first});
}

std::vector<GrantRef> LeaseExpiryQueue::TakeExpired(absl::Duration now, size_t limit) {
  std::vector<GrantRef> expired;
  while (!expiries_.empty() && expiries_.begin()->first <= now && expired.size() < limit) {
    auto& [id, lease] = *leases_.find(expiries_.begin()->second);
    lease.revoking = true;
    expired.push_back({id, lease.grant});
    expiries_.erase(expiries_.begin());
  }
  return expired;
}

void LeaseExpiryQueue::RetryExpiry(GrantRef ref, absl::Duration at) {
  const auto lease = Locate(ref);
  if (lease == leases_.end() || !lease->second.revoking) return;
  lease->second.expiry = at;
  expiries_.insert({at, ref.id});
}

LeaseExpiryQueue::CheckpointPage LeaseExpiryQueue::TakeCheckpoints(int64_t from,
                                                                   absl::Duration now) {
  CheckpointPage page;
  size_t scanned = 0;
  for (auto lease = leases_.lower_bound(from); lease != leases_.end(); ++lease) {
    if (++scanned > kMaxCheckpointPage) {
      page.next = lease->first;
      break;
    }
    Entry& entry = lease->second;
    if (entry.revoking) continue;
    if (entry.checkpoint_state == CheckpointState::kStored) {
      page.earliest_expiry = std::min(page.earliest_expiry.value_or(entry.expiry), entry.expiry);
    } else if (entry.checkpoint_state == CheckpointState::kNone && now >= entry.checkpoint_at) {
      entry.checkpoint_state = CheckpointState::kPending;
      page.due.push_back({{lease->first, entry.grant}, entry.expiry});
    }
  }
  return page;
}

void LeaseExpiryQueue::SetCheckpointState(GrantRef ref, CheckpointState checkpoint_state) {
  const auto lease = Locate(ref);
  if (lease != leases_.end()) lease->second.checkpoint_state = checkpoint_state;
}

}  // namespace synod::group
