// Turns the keys under one prefix of a registry into backends.
//
// An outage of the store can outlast the leases of healthy backends. Many clients then never
// renew again, and all keys expire one TTL after the store has recovered. To keep the pool
// from becoming empty, the backends of such keys stay listed, with BackendAttributes::has_expired,
// until there is a registration that the outage has not affected.
//
// A deletion does not say whether a lease has expired or was revoked. After an outage, every lease
// is therefore in doubt until it is renewed, and the caller reports its remaining TTL. A key has
// expired only if it vanishes when that time has run out. Any other deletion is a deregistration.
//
// Only a new leader extends the leases. If the same leader returns from a stall, the leases that
// the stall has outlasted expire at once, before they can be queried.
//
// None of this applies to a pool with owners (see Ownership in view/view.h). All balancers must
// agree on those, so they depend on the current keys alone.
//
// Deterministic and not thread-safe.
#ifndef SYNOD_BALANCER_CONTROL_CORE_REGISTRY_STATE_H_
#define SYNOD_BALANCER_CONTROL_CORE_REGISTRY_STATE_H_

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "balancer/control/core/registration.h"
#include "balancer/control/core/settings.h"
#include "common/base/monotonic_time.h"

namespace synod::balancer {

// What a DNS name or a registry lists.
struct Discovery {
  bool operator==(const Discovery&) const = default;

  DiscoveredBackends backends = {};
  size_t invalid_count = 0;          // The keys whose values have an error.
  std::string invalid_example = {};  // One of those keys, and its error.
  // Set for a pool with owners. Lists only the winner of an election, and has no expiry yet.
  std::optional<Ownership> ownership = {};
};

class RegistryState {
 public:
  struct Key {
    absl::string_view name;
    absl::string_view value;
    int64_t mod_revision = 0;
    int64_t lease = 0;  // 0 if there is none.
    int64_t create_revision = 0;
  };

  // A response to a lease query.
  struct Ttl {
    absl::Duration remaining;  // Rounded down to seconds.
    absl::Duration granted;
  };

  // For `uses_tls`, see ParseRegistration().
  explicit RegistryState(bool uses_tls, RegistryMode mode = RegistryMode::kPool)
      : uses_tls_(uses_tls), mode_(mode) {}

  // Takes all current keys, and the term of the store's leader. Calls `on_invalid` once for each
  // new value that has an error.
  Discovery Update(const std::vector<Key>& keys, uint64_t term, MonotonicTime now,
                   absl::FunctionRef<void(const Key&, const absl::Status&)> on_invalid);

  bool has_owners() const { return mode_ != RegistryMode::kPool; }
  // Returns how long the owners of the last Update() can be relied on: the shortest TTL of a lease.
  absl::Duration OwnershipTime() const;

  // Records that the store may have been unavailable at `time`, which follows the last Update().
  void OnOutage(MonotonicTime time) { outage_time_ = outage_time_.value_or(time); }

  // Returns when to ask the store for a remaining TTL next, and for which lease.
  std::optional<std::pair<MonotonicTime, int64_t>> NextLeaseQuery() const;
  // Records the response to the query that NextLeaseQuery() has returned, which was sent at `time`.
  // `ttl` is nullopt if the store does not know the lease. Returns true if another Update() may now
  // have another result.
  bool OnLeaseQueried(int64_t id, std::optional<Ttl> ttl, MonotonicTime time);

 private:
  struct Record {
    std::optional<std::string> value;
    Registration registration;
    int64_t mod_revision = 0;
    int64_t lease = 0;
    int64_t create_revision = 0;
  };
  struct Lease {
    std::optional<absl::Duration> granted_ttl = {};
    bool is_in_doubt = false;
    // The earliest time at which the lease can expire, as of the first and of the latest query.
    std::optional<MonotonicTime> first_expiry = {};
    std::optional<MonotonicTime> expiry = {};
    // The addresses in `expired_` whose expiry no query has confirmed yet.
    std::vector<std::string> presumed_expired = {};
  };

  void PresumeExpiriesAfterStall(MonotonicTime now);
  void OnDeleted(const Record& record, MonotonicTime now);
  void SyncLeases(bool had_outage, MonotonicTime now);
  Discovery ListBackends();
  Ownership FindOwnership() const;
  const std::pair<const std::string, Record>* FindWinner() const;  // Null if there is no key.

  const bool uses_tls_;
  const RegistryMode mode_;
  std::map<std::string, Record, std::less<>> records_;
  uint64_t term_ = 0;
  MonotonicTime update_time_;
  std::optional<MonotonicTime> outage_time_;
  std::map<int64_t, Lease> leases_;
  std::set<std::pair<MonotonicTime, int64_t>> queries_;
  DiscoveredBackends expired_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CORE_REGISTRY_STATE_H_
