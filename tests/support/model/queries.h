// The read-only operations of ReferenceModel: range queries and transaction comparisons.
//
// All functions are stateless.
#ifndef SYNOD_TESTS_SUPPORT_MODEL_QUERIES_H_
#define SYNOD_TESTS_SUPPORT_MODEL_QUERIES_H_

#include "services/store/kv/model/types.h"
#include "tests/support/model/key_space.h"

namespace synod::kv {

// Evaluates `request` as of `revision`. Ignores `request.revision`.
RangeResponse QueryRange(const KeySpace& keys, const RangeRequest& request, Revision revision);

// Returns true if the comparison holds for every key in its range as of `revision`.
bool QueryCompare(const KeySpace& keys, const Compare& compare, Revision revision);

// Returns what the comparisons of `txn` and of the nested transactions that run cost as of
// `revision` ("Command limits" in docs/internals/storage.md). Values through `checked_revision` are
// free.
int64_t QueryCompareCost(const KeySpace& keys, const TxnRequest& txn, Revision revision,
                         Revision checked_revision);

}  // namespace synod::kv

#endif  // SYNOD_TESTS_SUPPORT_MODEL_QUERIES_H_
