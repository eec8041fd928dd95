// The replicated lease state: which leases exist and which keys are attached to each of them. The
// leader decides when a lease expires (cluster/lease/lessor.h) and proposes its revocation.
//
// Grant IDs. Clients may reuse a lease ID, so each lease also gets a unique grant ID when it is
// granted. A command can specify the grant ID to make sure that it does not affect a later lease
// with the same lease ID.
//
// Lease clock. A checkpoint is a command that stores lease deadlines. Each deadline is a time on a
// logical clock, in milliseconds. The leader advances this clock by proposing commands, so the
// clock stops while there is no leader. A deadline does not need to be rewritten as time passes: a
// single small command advances the clock and thereby updates the remaining TTL of all leases.
//
// Lease index. The engine has an index record for each key whose newest version has a lease.
// WriteSet maintains these records. After a bulk delete (buckets.h), a key's record remains until
// the key is garbage-collected or overwritten. Such stale records may differ between replicas, so
// results must never depend on them.
//
// Shards. Only the root stores leases, but every shard has an index. The functions below ignore the
// keys that the shard does not own, and do not delete frozen keys. Keys can thus outlive their
// grant.
//
// Thread safety: all functions are stateless. See versions.h for status codes.
#ifndef SYNOD_SERVICES_STORE_KV_LEASE_LEASES_H_
#define SYNOD_SERVICES_STORE_KV_LEASE_LEASES_H_

#include <cstddef>
#include <cstdint>
#include <optional>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/model/key_range.h"
#include "services/store/kv/mvcc/format.h"
#include "services/store/kv/mvcc/mutation.h"
#include "services/store/kv/mvcc/versions.h"
#include "services/store/kv/mvcc/write_set.h"

namespace synod::kv {

// Returns the lease with this ID, or nullopt if there is none.
absl::StatusOr<std::optional<Lease>> FindLease(const Versions& versions, int64_t id);

// Returns up to `limit` leases with IDs above `after_id`. IDs are ordered as unsigned numbers.
absl::StatusOr<std::vector<Lease>> ListLeases(const Versions& versions, int64_t after_id,
                                              size_t limit);

// Visits the live keys of a lease in ascending order until `visit` returns false.
absl::Status WalkLeaseKeys(const Versions& versions, int64_t id,
                           absl::FunctionRef<bool(absl::string_view key)> visit);

// Likewise for the keys of `grant` in `span` to which the shard has at least `min_access`. The
// lease does not have to exist.
absl::Status WalkGrantIndex(const Versions& versions, LeaseGrantId grant, Span span,
                            KeyAccess min_access,
                            absl::FunctionRef<bool(absl::string_view key)> visit);

// Returns true if this store has issued `grant` and no longer holds it.
absl::StatusOr<bool> IsEndedGrant(const Versions& versions, LeaseGrantId grant);

// Deletes as many keys of an ended grant as a large revocation would.
absl::Status DeleteGrantKeys(Mutation& mutation, LeaseGrantId grant,
                             const ClusterVersionRules& rules);

// Returns true if `allowed_keys` contains every live key of the lease, or if the lease does not
// exist. A `grant_id` of zero matches any lease with this `id`. Only the gaps between the ranges of
// `allowed_keys` are searched, so the cost is at most one seek per gap, regardless of the number of
// keys.
absl::StatusOr<bool> ContainsAllLeaseKeys(const KeySet& allowed_keys, const Versions& versions,
                                          int64_t id, int64_t grant_id);

// Creates a lease on behalf of the user `owner`. Precondition: no lease has this ID.
absl::StatusOr<LeaseGrantResponse> GrantLease(WriteSet& writes, const LeaseGrantRequest& request,
                                              const std::string& owner = "");

// Revokes a lease and deletes its keys. Returns nullopt if the request has no grant ID and the
// lease does not exist. In the following two cases, the lease is kept and `more` is set in the
// response:
//   - The key count exceeds `rules.max_small_lease_keys` and `allow_large` is false. No key is
//     deleted.
//   - The keys exceed the limits in `rules` for one command. Only those that fit are deleted.
absl::StatusOr<std::optional<LeaseRevokeResponse>> RevokeLease(WriteSet& writes, Mutation& mutation,
                                                               const LeaseRevokeRequest& request,
                                                               const ClusterVersionRules& rules);

// The "lease leader" is the leader that most recently took over the leases, which it does by
// proposing a checkpoint. Returns true if `header` has that leader's ballot. Always returns true
// for client commands, which have no ballot.
absl::StatusOr<bool> IsFromLeaseLeader(const Versions& versions, const CommandHeader& header);

// Returns true if a leader with a higher ballot than that of `header` has taken over the leases.
absl::StatusOr<bool> IsFromDeposedLeader(const Versions& versions, const CommandHeader& header);

// Applies a checkpoint. The leader that proposed it becomes the lease leader. Deadlines of leases
// that have been revoked are ignored. If a later leader has already taken over the leases, returns
// nullopt without changing anything.
absl::StatusOr<std::optional<LeaseCheckpointResponse>> CheckpointLeases(
    WriteSet& writes, const CommandHeader& header, const LeaseCheckpointRequest& request);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_LEASE_LEASES_H_
