// Executes range requests with the same semantics as etcd.
//
// Thread safety: all functions are stateless. The error statuses are described in mvcc/versions.h.
#ifndef SYNOD_SERVICES_STORE_KV_READ_RANGE_H_
#define SYNOD_SERVICES_STORE_KV_READ_RANGE_H_

#include "absl/status/statusor.h"
#include "services/store/kv/model/request_budget.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/mvcc/versions.h"
#include "services/store/kv/read/range_cursor.h"

namespace synod::kv {

// The filters are the request's limits on the mod revision and the create revision.
bool HasRevisionFilters(const RangeRequest& request);
bool PassesFilters(const RangeRequest& request, const Version& version);

// Gives `version` an empty value, as `keys_only` requires.
void DropValue(Version& version);

// Checks that the revision of a Range request outside a transaction is within `bounds`. Zero and
// negative values mean the newest revision. (etcd: mvcc/kvstore_txn.go, rangeKeys.)
Error CheckRevision(const RangeRequest& request, RevisionBounds bounds);

// Like CheckRevision(), but for a range in a transaction, where only zero means the newest
// revision. (etcd: txn/range.go, checkRange.)
Error CheckRevisionInTxn(const RangeRequest& request, RevisionBounds bounds);

// Executes `request`. The key-value pairs are passed to `sink` instead of being stored in the
// response. If `budget` is exceeded, the caller must discard both the pairs and the response.
// Precondition: CheckRevision() or CheckRevisionInTxn() returned kNone. (etcd: txn/range.go,
// executeRange.)
absl::StatusOr<RangeResponse> ExecuteRange(const Versions& versions, const RangeRequest& request,
                                           Revision current_revision, RequestBudget& budget,
                                           KeyValueSink sink);

// Like the overload above, but returns the key-value pairs in the response.
absl::StatusOr<RangeResponse> ExecuteRange(const Versions& versions, const RangeRequest& request,
                                           Revision current_revision, RequestBudget& budget);

// These functions implement the ReadView methods of the same names. `budget` limits the memory for
// sorting. Precondition: CheckRevision() returned kNone.
absl::StatusOr<RangeResponse> BeginRange(const Versions& versions, Revision current_revision,
                                         RequestBudget& budget, RangeSinks sinks,
                                         RangeCursor& cursor);
absl::Status ContinueRange(const Versions& versions, Revision current_revision,
                           absl::FunctionRef<bool(const KeyValueView&)> sink, RangeCursor& cursor);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_READ_RANGE_H_
