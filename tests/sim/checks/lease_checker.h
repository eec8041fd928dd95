// Checks the lease and lock guarantees against the simulator's global clock:
//
//   T1. A lease does not end until its TTL has elapsed since the last renewal acknowledged by a
//       leader, unless its client revokes it.
//   T2. Every leader knows a granted lease until the lease ends.
//   T3. Every lease eventually ends.
//   K1. A lock is not granted to a session that ended before the request was sent.
//   K2. A lock is granted only after all sessions queued earlier have ended. This implies mutual
//       exclusion and FIFO order.
//
// Clients reuse lease IDs, so the checker identifies a lease by its grant number.
//
// Not thread-safe. Owned by a single run.
#ifndef SYNOD_TESTS_SIM_CHECKS_LEASE_CHECKER_H_
#define SYNOD_TESTS_SIM_CHECKS_LEASE_CHECKER_H_

#include <algorithm>
#include <cstdint>
#include <map>

#include "absl/time/time.h"
#include "services/kv/types.h"
#include "tests/sim/world/format.h"
#include "tests/sim/world/world.h"

namespace synod::sim {

class LeaseChecker {
 public:
  explicit LeaseChecker(World& world) : world_(world) {}

  // Called when a replica applies a command. Only the first report of each result has an effect.
  void OnApplied(const kv::Result& result) {
    if (result.error != kv::Error::kNone) return;
    if (const auto* granted = std::get_if<kv::LeaseGrantResponse>(&result.response)) {
      if (leases_.try_emplace(granted->grant, Lease{.id = granted->id}).second) {
        OnRenewed(granted->grant, granted->ttl);
      }
    } else if (const auto* revoked = std::get_if<kv::LeaseRevokeResponse>(&result.response)) {
      End(revoked->grant);
    }
  }

  // Called when a client sends a revocation of `id`. Until the result is known, which may never
  // happen, any lease with that ID is allowed to end early.
  void BeginRevocation(int64_t id) { ++open_revocations_[id]; }

  // Records that the revocation ended the lease `revoked_grant`, or no lease if it is zero.
  void FinishRevocation(int64_t id, int64_t revoked_grant) {
    --open_revocations_[id];
    if (revoked_grant != 0) leases_[revoked_grant].ended_early_by = absl::ZeroDuration();
    for (const auto& [grant, lease] : leases_) {
      if (lease.id == id) CheckEnd(grant);
    }
  }

  // Called when a leader reports a remaining TTL of `seconds`.
  void OnRenewed(int64_t grant, int64_t seconds) {
    absl::Duration& expiry = leases_[grant].expiry;
    expiry = std::max(expiry, world_.loop.now() + absl::Seconds(seconds));
  }

  // Called when a leader reports a lease as not found. The lease must have been granted before the
  // query was sent.
  void OnNotFound(int64_t grant) {
    if (leases_[grant].ended) return;
    world_.verdict.Fail(
        Concat("T2: lease ", grant, " was reported as not found while still active"));
  }

  // Called when the session has joined the lock queue at `revision`.
  void OnLockQueued(int64_t grant, kv::Revision revision) {
    leases_[grant].queued_revision = revision;
  }

  bool Ended(int64_t grant) const { return leases_.at(grant).ended; }

  void OnLockGranted(int64_t grant, bool ended_before_request) {
    if (ended_before_request)
      world_.verdict.Fail(Concat("K1: session ", grant, " acquired the lock after it ended"));
    for (const auto& [other, lease] : leases_) {
      if (lease.ended || lease.queued_revision == 0 ||
          lease.queued_revision >= leases_[grant].queued_revision)
        continue;
      world_.verdict.Fail(
          Concat("K2: session ", grant, " acquired the lock ahead of session ", other));
    }
  }

  bool AllEnded() const {
    return std::all_of(leases_.begin(), leases_.end(),
                       [](const auto& lease) { return lease.second.ended; });
  }

 private:
  struct Lease {
    int64_t id = 0;
    absl::Duration expiry{};
    bool ended = false;
    absl::Duration ended_early_by{};
    kv::Revision queued_revision = 0;  // Zero if the session is not known to be queued.
  };

  void End(int64_t grant) {
    Lease& lease = leases_[grant];
    if (lease.ended) return;
    lease.ended = true;
    lease.ended_early_by = lease.expiry - world_.loop.now();
    CheckEnd(grant);
  }

  void CheckEnd(int64_t grant) {
    const Lease& lease = leases_.at(grant);
    if (lease.ended_early_by <= absl::ZeroDuration() || open_revocations_[lease.id] > 0) return;
    world_.verdict.Fail(Concat("T1: lease ", grant, " expired ",
                               absl::FormatDuration(lease.ended_early_by), " early"));
  }

  World& world_;
  std::map<int64_t, Lease> leases_;          // Keyed by grant number.
  std::map<int64_t, int> open_revocations_;  // Keyed by lease ID.
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CHECKS_LEASE_CHECKER_H_
