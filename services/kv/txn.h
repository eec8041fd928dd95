// Transactions, in etcd's three steps (etcdserver/txn/txn.go): choose every branch from the state
// before the transaction, check what would run, run it. A check that fails leaves no effect; after
// the checks only the engine can fail.
//
// Thread-safety: functions of their arguments. Status codes: versions.h.
#ifndef SYNOD_SERVICES_KV_TXN_H_
#define SYNOD_SERVICES_KV_TXN_H_

#include <vector>

#include "absl/status/statusor.h"
#include "services/kv/mvcc/mutation.h"
#include "services/kv/mvcc/versions.h"
#include "services/kv/read/range.h"
#include "services/kv/types.h"

namespace synod::kv {

// Whether a Put may run: the lease exists, and what it wants to keep is there.
absl::StatusOr<Error> CheckPut(const Versions& versions, const PutRequest& request);

// For each transaction of the tree, in preorder and along chosen branches only, whether its
// compares held: every one of them looks at the state before the outermost transaction. Worth
// nothing when `allowance` is exceeded.
using TxnPath = std::vector<bool>;
absl::StatusOr<TxnPath> ChooseBranches(const Versions& versions, const TxnRequest& request,
                                       RequestBudget& budget);

// Whether the chosen operations may run.
absl::StatusOr<Error> CheckTxn(const Versions& versions, const TxnRequest& request,
                               const TxnPath& path, Bounds bounds);

// Runs the chosen operations. When `allowance` is exceeded it ends early, and the response is worth
// nothing.
absl::StatusOr<TxnResponse> RunTxn(Mutation& mutation, const TxnRequest& request,
                                   const TxnPath& path, RequestBudget& budget);

// The same for a transaction that IsReadOnly.
absl::StatusOr<TxnResponse> RunReadOnlyTxn(const Versions& versions, const TxnRequest& request,
                                           const TxnPath& path, Bounds bounds,
                                           RequestBudget& budget);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_TXN_H_
