// What clients were promised about their leases, on the true clock, and whether it is kept:
//
//   T1. No lease ends before its TTL has passed since the last renewal that a leader acknowledged.
//   T2. A lease that was granted is known to every leader until it ends.
//   T3. Every lease ends, at last.
//   K1. A lock is not granted to a session that had ended when it asked.
//   K2. A lock is granted only when every session that entered before has ended: one holder at a
//       time, first come, first served.
//
// Thread-safety: none; one run owns it.
#ifndef SYNOD_TESTS_SIM_CHECKS_LEASE_BOOK_H_
#define SYNOD_TESTS_SIM_CHECKS_LEASE_BOOK_H_

#include <algorithm>
#include <cstdint>
#include <map>

#include "absl/time/time.h"
#include "services/kv/types.h"
#include "tests/sim/world/say.h"
#include "tests/sim/world/world.h"

namespace synod::sim {

class LeaseBook {
 public:
  explicit LeaseBook(World& world) : world_(world) {}

  // A replica has applied a command with this result; the first one counts.
  void OnApplied(const kv::Result& result) {
    if (result.error != kv::Error::kNone) return;
    if (const auto* granted = std::get_if<kv::LeaseGrantResponse>(&result.response)) {
      if (leases_.try_emplace(granted->id).second) Promise(granted->id, granted->ttl);
    } else if (const auto* revoked = std::get_if<kv::LeaseRevokeResponse>(&result.response)) {
      End(revoked->id);
    }
  }

  // A leader says that the lease has so many seconds from now on.
  void Promise(int64_t id, int64_t seconds) {
    absl::Duration& until = leases_[id].until;
    until = std::max(until, world_.loop.now() + absl::Seconds(seconds));
  }

  // A leader says that there is no such lease, which was granted before it was asked.
  void Deny(int64_t id) {
    if (leases_[id].ended) return;
    world_.verdict.Fail(Say("T2: lease ", id, " is denied while it lives"));
  }

  // The session has entered the line for the lock at that revision.
  void Enter(int64_t id, kv::Revision revision) { leases_[id].entered = revision; }

  bool Ended(int64_t id) const { return leases_.at(id).ended; }

  void GrantLock(int64_t id, bool ended_when_asked) {
    if (ended_when_asked)
      world_.verdict.Fail(Say("K1: session ", id, " has ended and gets the lock"));
    for (const auto& [other, lease] : leases_) {
      if (lease.ended || lease.entered == 0 || lease.entered >= leases_[id].entered) continue;
      world_.verdict.Fail(Say("K2: session ", id, " gets the lock in the turn of ", other));
    }
  }

  bool AllEnded() const {
    return std::all_of(leases_.begin(), leases_.end(),
                       [](const auto& lease) { return lease.second.ended; });
  }

 private:
  struct Lease {
    absl::Duration until;
    bool ended = false;
    kv::Revision entered = 0;  // zero: not that its client knows
  };

  void End(int64_t id) {
    Lease& lease = leases_[id];
    if (lease.ended) return;
    lease.ended = true;
    const absl::Duration left = lease.until - world_.loop.now();
    if (left <= absl::ZeroDuration()) return;
    world_.verdict.Fail(
        Say("T1: lease ", id, " ends ", absl::FormatDuration(left), " before its time"));
  }

  World& world_;
  std::map<int64_t, Lease> leases_;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CHECKS_LEASE_BOOK_H_
