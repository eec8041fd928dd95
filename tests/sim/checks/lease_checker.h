// Checks the lease and lock guarantees against the simulator's global clock:
//
//   T1. A lease lasts for at least its TTL after the last renewal that was acknowledged by a
//       leader, unless its client revokes it.
//   T2. No leader reports a lease as not found while the lease is still active.
//   T3. Every lease eventually ends (expires or is revoked).
//   K1. A lock is not granted to a session that ended before the lock was requested.
//   K2. A lock is granted only after all sessions queued earlier have ended. This implies mutual
//       exclusion and FIFO order.
//
// Clients reuse lease IDs, so the checker identifies a lease by its grant ID, a number that the
// store assigns and never reuses. A lock session is identified by the grant ID of its lease.
//
// Not thread-safe. Each simulation run has its own checker.
#ifndef SYNOD_TESTS_SIM_CHECKS_LEASE_CHECKER_H_
#define SYNOD_TESTS_SIM_CHECKS_LEASE_CHECKER_H_

#include <algorithm>
#include <cstdint>
#include <map>

#include "absl/time/time.h"
#include "common/base/monotonic_time.h"
#include "services/store/kv/model/types.h"
#include "tests/sim/world/format.h"
#include "tests/sim/world/world.h"

namespace synod::sim {

class LeaseChecker {
 public:
  explicit LeaseChecker(World& world) : world_(world) {}

  // Called when a replica applies a command. Every replica reports the same result, and only the
  // first report has an effect.
  void OnApplied(const kv::Result& result) {
    if (result.error != kv::Error::kNone) return;
    if (const auto* grant_response = std::get_if<kv::LeaseGrantResponse>(&result.response)) {
      if (leases_.try_emplace(grant_response->grant_id, Lease{.id = grant_response->id}).second) {
        OnRenewed(grant_response->grant_id, grant_response->ttl);
      }
    } else if (const auto* revoke_response =
                   std::get_if<kv::LeaseRevokeResponse>(&result.response)) {
      MarkEnded(revoke_response->grant_id);
    }
  }

  // Called when a client requests the revocation of lease `id`. Any lease with that ID is allowed
  // to end early until FinishRevocation() is called. If the client never learns the result,
  // FinishRevocation() is never called.
  void BeginRevocation(int64_t id) { ++pending_revocations_[id]; }

  // Called when the client learns the result of a revocation. `revoked_grant_id` identifies the
  // lease that was revoked, or is zero if no lease was revoked.
  void FinishRevocation(int64_t id, int64_t revoked_grant_id) {
    --pending_revocations_[id];
    if (revoked_grant_id != 0) leases_[revoked_grant_id].time_left_at_end = absl::ZeroDuration();
    for (const auto& [grant_id, lease] : leases_) {
      if (lease.id == id) CheckNotExpiredEarly(grant_id);
    }
  }

  // Called when a leader reports that the lease has a remaining TTL of `ttl_seconds`.
  void OnRenewed(int64_t grant_id, int64_t ttl_seconds) {
    MonotonicTime& expiry = leases_[grant_id].expiry;
    expiry = std::max(expiry, world_.loop.now() + absl::Seconds(ttl_seconds));
  }

  // Called when a leader reports a lease as not found. The lease must have been granted before the
  // query was sent.
  void OnNotFound(int64_t grant_id) {
    if (leases_[grant_id].has_ended) return;
    world_.verdict.Fail(
        Concat("T2: lease ", grant_id, " was reported as not found while still active"));
  }

  // Called when the session has joined the lock queue at `revision`.
  void OnLockQueued(int64_t grant_id, kv::Revision revision) {
    leases_[grant_id].queued_revision = revision;
  }

  bool HasEnded(int64_t grant_id) const { return leases_.at(grant_id).has_ended; }

  void OnLockGranted(int64_t grant_id, bool ended_before_request) {
    if (ended_before_request)
      world_.verdict.Fail(Concat("K1: session ", grant_id, " acquired the lock after it ended"));
    for (const auto& [other_grant_id, lease] : leases_) {
      if (lease.has_ended || lease.queued_revision == 0 ||
          lease.queued_revision >= leases_[grant_id].queued_revision)
        continue;
      world_.verdict.Fail(
          Concat("K2: session ", grant_id, " acquired the lock ahead of session ", other_grant_id));
    }
  }

  bool HaveAllLeasesEnded() const {
    return std::all_of(leases_.begin(), leases_.end(),
                       [](const auto& lease) { return lease.second.has_ended; });
  }

 private:
  struct Lease {
    int64_t id = 0;
    MonotonicTime expiry{};  // Earliest time at which the lease may expire.
    bool has_ended = false;
    absl::Duration time_left_at_end{};  // Time that remained until `expiry` when the lease ended.
    kv::Revision queued_revision = 0;   // Zero if the session is not known to be queued.
  };

  void MarkEnded(int64_t grant_id) {
    Lease& lease = leases_[grant_id];
    if (lease.has_ended) return;
    lease.has_ended = true;
    lease.time_left_at_end = lease.expiry - world_.loop.now();
    CheckNotExpiredEarly(grant_id);
  }

  void CheckNotExpiredEarly(int64_t grant_id) {
    const Lease& lease = leases_.at(grant_id);
    if (lease.time_left_at_end <= absl::ZeroDuration() || pending_revocations_[lease.id] > 0)
      return;
    world_.verdict.Fail(Concat("T1: lease ", grant_id, " expired ",
                               absl::FormatDuration(lease.time_left_at_end), " early"));
  }

  World& world_;
  std::map<int64_t, Lease> leases_;             // Keyed by grant ID.
  std::map<int64_t, int> pending_revocations_;  // Count for each lease ID.
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CHECKS_LEASE_CHECKER_H_
