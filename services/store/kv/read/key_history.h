// Lists the versions of one key.
//
// Thread safety: stateless. See mvcc/versions.h for the status codes.
#ifndef SYNOD_SERVICES_STORE_KV_READ_KEY_HISTORY_H_
#define SYNOD_SERVICES_STORE_KV_READ_KEY_HISTORY_H_

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "services/store/kv/mvcc/versions.h"

namespace synod::kv {

// Visits the changes of `key` after `bounds.compact_revision` and through `bounds.revision`, the
// newest first, and then the version that was live before them, if any. Stops if `visit` returns
// false. Every kind of deletion appears as a tombstone. Of several changes in one revision, only
// the last appears. Values are not fetched.
//
// Finding the first version takes logarithmic time, and each further one takes one lookup.
// Precondition: `key` is readable at both bounds.
absl::Status WalkKeyHistory(const Versions& versions, absl::string_view key, RevisionBounds bounds,
                            absl::FunctionRef<bool(const Version&)> visit);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_READ_KEY_HISTORY_H_
