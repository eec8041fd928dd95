#include "services/replication/cluster/lease/lease_expiry_queue.h"

#include <algorithm>

#include "common/base/check.h"

namespace synod::cluster {
namespace {

// Maximum number of leases per checkpoint command. A checkpoint replicates a lease's remaining TTL.
constexpr size_t kCheckpointPageSize = 1000;

// Minimum and maximum delay between granting or renewing a lease and checkpointing it.
constexpr absl::Duration kMinCheckpointDelay = absl::Seconds(2);
constexpr absl::Duration kMaxCheckpointDelay = absl::Minutes(5);

}  // namespace

const LeaseExpiryQueue::Entry* LeaseExpiryQueue::Find(int64_t id) const {
  const auto found = leases_.find(id);
  return found == leases_.end() ? nullptr : &found->second;
}

void LeaseExpiryQueue::Grant(GrantRef ref, int64_t ttl, MonotonicTime now) {
  if (const Entry* old_entry = Find(ref.id)) Remove({ref.id, old_entry->grant_id});
  const auto lease_it = leases_.emplace(ref.id, Entry{.grant_id = ref.grant_id, .ttl = ttl}).first;
  Schedule(lease_it, now + absl::Seconds(ttl), now + kMinCheckpointDelay);
}

void LeaseExpiryQueue::TakeOver(const kv::Lease& lease, MonotonicTime now,
                                absl::Duration extension) {
  const auto [lease_it, is_new] =
      leases_.emplace(lease.id, Entry{.grant_id = lease.grant_id, .ttl = lease.ttl});
  if (!is_new) return;
  const bool has_checkpoint = lease.remaining_ttl != 0;
  if (has_checkpoint) lease_it->second.checkpoint_state = CheckpointState::kStored;
  Schedule(lease_it,
           now + absl::Seconds(has_checkpoint ? lease.remaining_ttl : lease.ttl) + extension, now);
}

void LeaseExpiryQueue::Renew(int64_t id, MonotonicTime now) {
  const auto lease = leases_.find(id);
  SYNOD_CHECK(lease != leases_.end() && !lease->second.revoking &&
              lease->second.checkpoint_state != CheckpointState::kPending)
      << id;
  expiries_.erase({lease->second.expiry, id});
  const absl::Duration ttl = absl::Seconds(lease->second.ttl);
  Schedule(lease, now + ttl, now + std::clamp(ttl / 2, kMinCheckpointDelay, kMaxCheckpointDelay));
}

void LeaseExpiryQueue::Remove(GrantRef ref) {
  const auto lease = FindGrant(ref);
  if (lease == leases_.end()) return;
  expiries_.erase({lease->second.expiry, ref.id});
  leases_.erase(lease);
}

LeaseExpiryQueue::Leases::iterator LeaseExpiryQueue::FindGrant(GrantRef ref) {
  const auto lease = leases_.find(ref.id);
  return lease != leases_.end() && lease->second.grant_id == ref.grant_id ? lease : leases_.end();
}

void LeaseExpiryQueue::Schedule(Leases::iterator lease, MonotonicTime expiry,
                                MonotonicTime checkpoint_due_time) {
  lease->second.expiry = expiry;
  lease->second.checkpoint_due_time = checkpoint_due_time;
  expiries_.insert({expiry, lease->first});
}

std::vector<GrantRef> LeaseExpiryQueue::TakeExpired(MonotonicTime now, size_t limit) {
  std::vector<GrantRef> expired;
  while (!expiries_.empty() && expiries_.begin()->first <= now && expired.size() < limit) {
    auto& [id, lease] = *leases_.find(expiries_.begin()->second);
    lease.revoking = true;
    expired.push_back({id, lease.grant_id});
    expiries_.erase(expiries_.begin());
  }
  return expired;
}

void LeaseExpiryQueue::RetryExpiry(GrantRef ref, MonotonicTime retry_time) {
  const auto lease = FindGrant(ref);
  if (lease == leases_.end() || !lease->second.revoking) return;
  lease->second.expiry = retry_time;
  expiries_.insert({retry_time, ref.id});
}

LeaseExpiryQueue::CheckpointPage LeaseExpiryQueue::TakeDueCheckpoints(int64_t first_id,
                                                                      MonotonicTime now) {
  CheckpointPage page;
  size_t scanned_count = 0;
  for (auto lease = leases_.lower_bound(first_id); lease != leases_.end(); ++lease) {
    if (++scanned_count > kCheckpointPageSize) {
      page.next_page_first_id = lease->first;
      break;
    }
    Entry& entry = lease->second;
    if (entry.revoking) continue;
    if (entry.checkpoint_state == CheckpointState::kStored) {
      page.earliest_expiry = std::min(page.earliest_expiry.value_or(entry.expiry), entry.expiry);
    } else if (entry.checkpoint_state == CheckpointState::kNone &&
               now >= entry.checkpoint_due_time) {
      entry.checkpoint_state = CheckpointState::kPending;
      page.due_leases.push_back({{lease->first, entry.grant_id}, entry.expiry});
    }
  }
  return page;
}

void LeaseExpiryQueue::SetCheckpointState(GrantRef ref, CheckpointState checkpoint_state) {
  const auto lease = FindGrant(ref);
  if (lease != leases_.end()) lease->second.checkpoint_state = checkpoint_state;
}

}  // namespace synod::cluster
