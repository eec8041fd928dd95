// Reads of one state of the store: ranges and the compares of transactions, as etcd executes them.
//
// Thread-safety: functions of their arguments. Status codes: versions.h.
#ifndef SYNOD_SERVICES_KV_READ_RANGE_H_
#define SYNOD_SERVICES_KV_READ_RANGE_H_

#include "absl/status/statusor.h"
#include "services/kv/mvcc/versions.h"
#include "services/kv/read/request_budget.h"
#include "services/kv/types.h"

namespace synod::kv {

// What a state of the store lets a read ask for.
struct Bounds {
  Revision revision = 1;  // newest
  Revision floor = -1;    // of compaction; itself readable
};

// What the two buckets at the ends of a range cost, in keys.
inline constexpr int64_t kRangeBaseCost = 128;

// Whether a Range on its own may read at request.revision. Not above the newest; zero and negative
// mean the newest; not below the floor. (etcd: mvcc/kvstore_txn.go, rangeKeys.)
Error CheckRevision(const RangeRequest& request, Bounds bounds);

// The same inside a transaction, where only zero means the newest. (etcd: txn/range.go,
// checkRange.)
Error CheckRevisionInTxn(const RangeRequest& request, Bounds bounds);

// The pairs go to `take`; the response has all else. Precondition: one of the checks above passed.
// When `allowance` is exceeded all of it is worth nothing. (etcd: txn/range.go, executeRange.)
absl::StatusOr<RangeResponse> ExecuteRange(const Versions& versions, const RangeRequest& request,
                                           Revision newest, RequestBudget& budget,
                                           KeyValueSink sink);

// The same with the pairs in the response.
absl::StatusOr<RangeResponse> ExecuteRange(const Versions& versions, const RangeRequest& request,
                                           Revision newest, RequestBudget& budget);

// True when all of `compares` hold now. When `allowance` is exceeded the answer is worth nothing.
// (etcd: txn/txn.go, applyCompares.)
absl::StatusOr<bool> EvaluateCompares(const Versions& versions,
                                      const std::vector<Compare>& compares, RequestBudget& budget);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_READ_RANGE_H_
