// Executes transactions in the same three steps as etcd (etcdserver/txn/txn.go):
//   1. Choose the branch of each (nested) transaction, based on the state before any writes.
//   2. Check the chosen operations. A failed check has no side effects.
//   3. Run the operations. This fails only on an engine error, so nothing is ever rolled back.
//
// Thread safety: all functions are stateless. See mvcc/versions.h for status codes and
// model/request_budget.h for RequestBudget.
#ifndef SYNOD_SERVICES_STORE_KV_TXN_H_
#define SYNOD_SERVICES_STORE_KV_TXN_H_

#include <vector>

#include "absl/status/statusor.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/mvcc/mutation.h"
#include "services/store/kv/mvcc/versions.h"
#include "services/store/kv/read/compares.h"
#include "services/store/kv/read/range.h"

namespace synod::kv {

// Checks that the requested lease exists. If `ignore_value` or `ignore_lease` is set, also checks
// that the key exists.
absl::StatusOr<Error> CheckPut(const Versions& versions, const PutRequest& request);

// A TxnPath has one entry for the outermost transaction and one for each nested transaction that
// will run, in preorder. An entry is true if that transaction's comparisons succeeded.
// ChooseBranches() evaluates all comparisons against the state before any writes. Its result is
// invalid if the evaluator's budget is exceeded.
using TxnPath = std::vector<bool>;
absl::StatusOr<TxnPath> ChooseBranches(const TxnRequest& request, CompareEvaluator& evaluator);

// Checks whether the chosen operations may run.
absl::StatusOr<Error> CheckTxn(const Versions& versions, const TxnRequest& request,
                               const TxnPath& path, RevisionBounds bounds);

// Runs the chosen operations. Once `budget` is exceeded, the remaining reads are returned as
// DeferredRead (model/types.h). All writes take effect regardless.
absl::StatusOr<TxnResponse> RunTxn(Mutation& mutation, const TxnRequest& request,
                                   const TxnPath& path, RequestBudget& budget);

// Like RunTxn(), but for read-only transactions. Precondition: IsReadOnly(request) is true.
absl::StatusOr<TxnResponse> RunReadOnlyTxn(const Versions& versions, const TxnRequest& request,
                                           const TxnPath& path, RevisionBounds bounds,
                                           RequestBudget& budget);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_TXN_H_
