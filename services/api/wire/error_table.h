// Converts the errors of the store and of the cluster to the statuses that clients receive. Where
// etcd has an equivalent, the result is one of common/etcd/errors.h.
//
// Thread safety: all functions are stateless.
#ifndef SYNOD_SERVICES_API_WIRE_ERROR_TABLE_H_
#define SYNOD_SERVICES_API_WIRE_ERROR_TABLE_H_

#include <cstddef>

#include "absl/status/status.h"
#include "common/etcd/errors.h"
#include "services/replication/interface/backend.h"
#include "services/store/kv/model/types.h"

namespace synod::api {

// These functions return OK for kNone. For kResponseTooLarge, prefer ResponseTooLargeError(), which
// names the limit.
absl::Status ToStatus(kv::Error error);
absl::Status ToStatus(cluster::MemberRejection rejection);
absl::Status ToStatus(group::Failure failure);

// Like ToStatus(), for the result of a write. Sets Outcome::is_stored if a session has recorded the
// error as the result.
absl::Status WriteError(const kv::Result& result, bool is_in_session);

// Returns the error for a response that would exceed `max_bytes`. The error is specific to Synod,
// because etcd does not limit the size of responses.
absl::Status ResponseTooLargeError(size_t max_bytes);

// Returns the error for an applied write whose response could not be read because of `cause`.
absl::Status ResponseDroppedError(absl::string_view cause);

// The error for kv::Error::kUnreadable. `lost_key` is empty if no particular value is the cause.
absl::Status UnreadableError(absl::string_view lost_key);
// The error for a read from a member that a CORRUPT alarm names. Clients retry it elsewhere.
absl::Status DivergedError();
// The error for a write that kv::ProbeWrite() has rejected. `key` may be empty.
absl::Status UnwritableError(absl::string_view key);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_WIRE_ERROR_TABLE_H_
