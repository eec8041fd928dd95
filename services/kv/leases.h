// Leases as the log knows them: which there are, and which keys end with each. Time is not here: a
// leader decides that a lease is over (group/leader/lease_keeper.h), and the log carries that out.
//
// The keys of a lease are an index in the engine, so memory does not grow with them. It has a
// record for each key whose newest version, live or taken by a large delete (buckets.h), has the
// lease; WriteSet keeps it so. Replicas may have swept more or fewer of the latter; results do not
// show it.
//
// Thread-safety: functions of their arguments. Status codes: versions.h.
#ifndef SYNOD_SERVICES_KV_LEASES_H_
#define SYNOD_SERVICES_KV_LEASES_H_

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "services/kv/command.h"
#include "services/kv/mvcc/format.h"
#include "services/kv/mvcc/mutation.h"
#include "services/kv/mvcc/versions.h"
#include "services/kv/mvcc/write_set.h"

namespace synod::kv {

absl::StatusOr<std::optional<Lease>> FindLease(const Versions& versions, int64_t id);

// Those behind `after` in the order of their ids as unsigned numbers, at most so many.
absl::StatusOr<std::vector<Lease>> ListLeases(const Versions& versions, int64_t after, size_t most);

// Visits the live keys of a lease, ascending, until `visit` returns false.
absl::Status WalkLeaseKeys(const Versions& versions, int64_t id,
                           absl::FunctionRef<bool(absl::string_view key)> visit);

// Whether all live keys of a lease are such. Cheaper by far than to visit them when they are.
absl::StatusOr<bool> HoldsForKeys(const Versions& versions, int64_t id,
                                  absl::FunctionRef<bool(absl::string_view key)> is_such);

// What one revocation deletes at most. Part of the state machine: replicas must agree on it.
struct LeasePiece {
  int64_t keys = kMostLeaseKeys;
  size_t bytes = 64 << 20;  // of the records that it writes
};

// Ends the lease with its keys. If they are more than `most` it lives on with the rest.
absl::StatusOr<LeaseRevokeResponse> EndLease(WriteSet& writes, Mutation& mutation, int64_t id,
                                             LeasePiece most);

// Whether what a leader decided at the ballot in `header` still counts: it has taken over the
// leases, and nobody has after it. Always for what a client asked for.
absl::StatusOr<bool> HasLeases(const Versions& versions, const CommandHeader& header);

// Notes how long leases have left, and whose they are. False, and nothing noted, when a later
// leader has them.
absl::StatusOr<bool> NoteRemaining(WriteSet& writes, const CommandHeader& header,
                                   const LeaseCheckpointRequest& request);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_LEASES_H_
