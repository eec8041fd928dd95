// Tracks lease deadlines in the leader's memory. Deadlines are replicated only through checkpoints
// (see below). The caller supplies the current time.
//
// A lease is either active or expired. An expired lease can no longer be renewed. It stays in the
// queue until its revocation has been applied.
//
// A checkpoint records a lease's deadline in the log, so that the next leader can honor the
// deadline. The checkpoint must be cleared before a renewal is acknowledged. Otherwise, the next
// leader would expire the lease too early. This class therefore tracks the checkpoint state of each
// lease.
//
// Uses on the order of 100 bytes per lease. Not thread-safe.
#ifndef SYNOD_SERVICES_REPLICATION_CLUSTER_LEASE_LEASE_EXPIRY_QUEUE_H_
#define SYNOD_SERVICES_REPLICATION_CLUSTER_LEASE_LEASE_EXPIRY_QUEUE_H_

#include <cstddef>
#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "absl/container/btree_map.h"
#include "absl/container/btree_set.h"
#include "absl/time/time.h"
#include "common/base/monotonic_time.h"
#include "services/store/kv/model/types.h"

namespace synod::cluster {

// Identifies a lease unambiguously. A lease ID can be reused after the lease is revoked, so each
// grant also gets a unique number (kv::Lease::grant_id). LeaseExpiryQueue ignores a reference to a
// revoked lease, even if a new lease has the same ID.
struct GrantRef {
  int64_t id = 0;  // The lease ID.
  int64_t grant_id = 0;

  friend bool operator==(const GrantRef&, const GrantRef&) = default;
};

class LeaseExpiryQueue {
 public:
  // Whether the log holds a checkpoint for a lease. kPending means that an update is in flight.
  enum class CheckpointState : uint8_t { kNone, kStored, kPending };

  struct Entry {
    int64_t grant_id = 0;
    int64_t ttl = 0;  // In seconds.
    MonotonicTime expiry{};
    MonotonicTime checkpoint_due_time{};
    bool revoking = false;  // Set once TakeExpired() has returned the lease.
    CheckpointState checkpoint_state = CheckpointState::kNone;
  };

  // Returns null if the lease is unknown.
  const Entry* Find(int64_t id) const;
  size_t size() const { return leases_.size(); }

  // Starts tracking a new lease, replacing any existing entry with the same ID.
  void Grant(GrantRef ref, int64_t ttl, MonotonicTime now);
  // Starts tracking a lease that was granted under a previous leader, and adds `extension` to its
  // remaining TTL. Does nothing if the lease is already tracked.
  void TakeOver(const kv::Lease& lease, MonotonicTime now, absl::Duration extension);
  // Restores the full TTL. Precondition: the lease is known, is not being revoked, and its
  // checkpoint state is not kPending.
  void Renew(int64_t id, MonotonicTime now);
  void Remove(GrantRef ref);

  // Returns up to `limit` expired leases, earliest expiry first, and marks them as being revoked.
  std::vector<GrantRef> TakeExpired(MonotonicTime now, size_t limit);
  // Reschedules a lease whose revocation failed. TakeExpired() returns it again at `retry_time`.
  void RetryExpiry(GrantRef ref, MonotonicTime retry_time);

  // TakeDueCheckpoints() scans one page of leases, starting at `first_id`, and returns the leases
  // whose checkpoint is due. Their state is kPending until SetCheckpointState() is called. A
  // checkpoint is due
  //   - immediately for a lease that was taken over,
  //   - two seconds after a grant, and
  //   - after a renewal, once half the TTL or five minutes have passed, whichever is sooner.
  struct CheckpointPage {
    struct DueLease {
      GrantRef ref;
      MonotonicTime expiry;
    };
    std::vector<DueLease> due_leases;  // Leases whose checkpoint is due.
    // Earliest expiry among this page's leases that already have a checkpoint.
    std::optional<MonotonicTime> earliest_expiry;
    std::optional<int64_t> next_page_first_id;  // Unset on the last page.
  };
  CheckpointPage TakeDueCheckpoints(int64_t first_id, MonotonicTime now);
  // Records whether the log now holds a checkpoint for the lease.
  void SetCheckpointState(GrantRef ref, CheckpointState checkpoint_state);

 private:
  using Leases = absl::btree_map<int64_t, Entry>;

  Leases::iterator FindGrant(GrantRef ref);
  void Schedule(Leases::iterator lease, MonotonicTime expiry, MonotonicTime checkpoint_due_time);

  Leases leases_;
  absl::btree_set<std::pair<MonotonicTime, int64_t>> expiries_;  // Excludes revocations in flight.
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_CLUSTER_LEASE_LEASE_EXPIRY_QUEUE_H_
