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

}  // namespace synod::kv

#endif  // SYNOD_TESTS_SUPPORT_MODEL_QUERIES_H_
