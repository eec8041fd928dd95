// When leases end: what the leader knows and the log does not. A value without a clock of its own.
//
// A lease is running, or its time is over and its end is being carried out through the log: then
// nobody can renew it any more.
//
// The log may hold a deadline for a lease (a checkpoint), which the next leader honors. It must be
// cleared before a renewal is acknowledged, or the next leader would expire the lease too early.
// This class therefore tracks what the log holds.
//
// Memory: some hundred bytes a lease. Not thread-safe.
#ifndef SYNOD_SERVICES_GROUP_LEADER_LEASE_EXPIRY_QUEUE_H_
#define SYNOD_SERVICES_GROUP_LEADER_LEASE_EXPIRY_QUEUE_H_

#include <cstddef>
#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "absl/container/btree_map.h"
#include "absl/container/btree_set.h"
#include "absl/time/time.h"
#include "services/kv/types.h"

namespace synod::group {

// Identifies one grant of a lease ID (kv::Lease::grant). LeaseClock ignores a reference to a grant
// that has ended, even if the ID is in use again.
struct GrantRef {
  int64_t id = 0;
  int64_t grant = 0;

  friend bool operator==(const GrantRef&, const GrantRef&) = default;
};

class LeaseExpiryQueue {
 public:
  // What the log says of a lease's rest: all of its TTL, less, or about to change.
  enum class CheckpointState : uint8_t { kNone, kStored, kPending };

  struct Entry {
    int64_t grant = 0;
    int64_t ttl = 0;                 // seconds
    absl::Duration expiry{};         // monotonic
    absl::Duration checkpoint_at{};  // when its checkpoint is due
    bool revoking = false;           // given by TakeEnded
    CheckpointState checkpoint_state = CheckpointState::kNone;
  };

  // Null when it is not known.
  const Entry* Find(int64_t id) const;
  size_t size() const { return leases_.size(); }

  // A lease begins, whatever was known by that id.
  void Grant(GrantRef ref, int64_t ttl, absl::Duration now);
  // A lease of an earlier leader. Does nothing when it is known.
  void TakeOver(const kv::Lease& lease, absl::Duration now, absl::Duration extension);
  // Precondition: known, and neither ending nor kChanging.
  void Renew(int64_t id, absl::Duration now);
  void Remove(GrantRef ref);

  // At most so many of those whose time is over, the longest first; they are ending from now on.
  std::vector<GrantRef> TakeExpired(absl::Duration now, size_t limit);
  // Ending one has failed; it comes again, at that time.
  void RetryExpiry(GrantRef ref, absl::Duration at);

  // Scans one page of leases, starting at ID `from`, and returns those whose checkpoint is due.
  // They are kChanging until Note() is called. A checkpoint is due
  //   - at once for a lease that was taken over,
  //   - two seconds after a grant, and
  //   - half a TTL, but at most five minutes, after a renewal. Clients renew after a third.
  struct CheckpointPage {
    struct Due {
      GrantRef ref;
      absl::Duration expiry;
    };
    std::vector<Due> due;
    // The earliest end among the page's leases that already have a checkpoint.
    std::optional<absl::Duration> earliest_expiry;
    std::optional<int64_t> next;  // first ID of the next page, if there is one
  };
  CheckpointPage TakeCheckpoints(int64_t from, absl::Duration now);
  // What the log holds of it now.
  void SetCheckpointState(GrantRef ref, CheckpointState checkpoint_state);

 private:
  using Leases = absl::btree_map<int64_t, Entry>;

  Leases::iterator Locate(GrantRef ref);
  void Schedule(Leases::iterator lease, absl::Duration expiry, absl::Duration checkpoint_at);

  Leases leases_;
  absl::btree_set<std::pair<absl::Duration, int64_t>> expiries_;  // of those that are not ending
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_LEADER_LEASE_EXPIRY_QUEUE_H_
