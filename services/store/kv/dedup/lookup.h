// The read side of the deduplication table (table.h). Decides whether a write may execute.
//
// Thread safety: the function is stateless.
#ifndef SYNOD_SERVICES_STORE_KV_DEDUP_LOOKUP_H_
#define SYNOD_SERVICES_STORE_KV_DEDUP_LOOKUP_H_

#include <cstddef>
#include <optional>

#include "absl/status/statusor.h"
#include "services/store/kv/auth/auth_store.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/dedup/records.h"
#include "services/store/kv/dedup/session.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/mvcc/versions.h"

namespace synod::kv {

// The result to return instead of executing a write.
struct RetryResult {
  Result result{};
  size_t large_response_bytes = 0;  // for memory accounting; zero for a small response
};

// Returns nullopt if the write in `command` has never executed and may execute now. Otherwise
// returns the result of its original execution, with `is_duplicate` set, or one of these errors:
//   kResponseNotStored  the write has executed, but its response was too large or was evicted
//   kRequestIdInUse     the request ID or sequence number belongs to a different request
//   kRequestIdTooOld    the write may have executed, but its entry has been removed
//   kFutureRevision     the revision in the request ID is above the current `revision`
//   kSessionNotFound    the caller has no such session; the write may have executed
// A request ID is easy to guess, so the caller's permissions for the request are checked. An
// unauthorized caller gets the authorization error instead of any of these results. Writes in a
// session (session.h) need no such check, because only the session's owner knows its secret.
//
// Precondition: command.header.is_deduplicated(). See mvcc/versions.h for status codes.
absl::StatusOr<std::optional<RetryResult>> FindRetryResult(const Versions& versions,
                                                           const AuthStore& auth, Revision revision,
                                                           const Command& command);

// Like FindRetryResult(), for a write whose session has already been read. `session` is null if
// the caller has no session with the ID in `command`.
absl::StatusOr<std::optional<RetryResult>> FindResultInSession(RecordReader& reader,
                                                               const SessionRecord* session,
                                                               Revision revision,
                                                               const Command& command);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_DEDUP_LOOKUP_H_
