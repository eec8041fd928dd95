// Evaluates the comparisons of a transaction. (etcd: txn/txn.go, applyCompares.)
//
// A comparison can cover any number of keys, and a command blocks all later writes. A proposer can
// therefore evaluate the comparisons on a view and attach the results to the command (CompareHints
// in model/types.h). Replicas then examine only the keys that have changed since. Hints never
// change a result.
//
// Not thread-safe. The error statuses are described in mvcc/versions.h.
#ifndef SYNOD_SERVICES_STORE_KV_READ_COMPARES_H_
#define SYNOD_SERVICES_STORE_KV_READ_COMPARES_H_

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/container/btree_set.h"
#include "absl/container/flat_hash_map.h"
#include "absl/status/statusor.h"
#include "services/store/kv/model/request_budget.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/mvcc/versions.h"

namespace synod::kv {

// The parts of a transaction that depend on the contents of values, in all branches. The order is
// part of the command format. The pointers point into the transaction.
struct ValueDependencies {
  std::vector<const Compare*> compares;
  std::vector<const RangeRequest*> sorts;

  bool empty() const { return compares.empty() && sorts.empty(); }
};
ValueDependencies FindValueDependencies(const TxnRequest& txn);

// Returns whether a comparison of values holds for a key that has `value`.
bool HoldsForValue(const Compare& compare, absl::string_view value);

// Used for one transaction, including its nested transactions.
class CompareEvaluator {
 public:
  // The arguments must outlive the evaluator. All replicas charge the same amounts to `budget`.
  CompareEvaluator(const Versions& versions, RequestBudget& budget)
      : versions_(versions), budget_(budget) {}

  // Reuses an earlier evaluation of the same transaction, unless the history since then is
  // compacted or very long. Must precede Evaluate(). `hints` must outlive the evaluator.
  absl::Status UseHints(const CompareHints& hints, RevisionBounds bounds);

  // Avoids reading the values that `checks` covers, without changing any result or charge. Must
  // precede Evaluate(). `checks` must outlive the evaluator.
  void UseValueChecks(const ValueChecks& checks, const ValueDependencies& dependencies,
                      RevisionBounds bounds);

  // Makes Evaluate() use an older state instead of the newest. Cannot be combined with hints.
  void set_read_bound(ReadBound bound) { read_bound_ = bound; }

  // Appends the failed comparisons to `*failures`, and charges them to the budget as a response.
  void RecordFailures(std::vector<CompareHints::Failure>* failures) { failures_ = failures; }

  // Returns whether the transaction's next comparison holds in the newest state. The result is
  // invalid if the budget is exceeded.
  absl::StatusOr<bool> Evaluate(const Compare& compare);

 private:
  struct Scan {
    bool has_keys = false;
    std::optional<std::string> failed_key;  // the first key for which the comparison is false
  };

  // `old_failed_key` is the key that the hints name for this comparison, or empty.
  absl::StatusOr<Scan> ScanKeys(const Compare& compare, absl::string_view old_failed_key);
  absl::StatusOr<bool> HasLiveKey(Span span);
  absl::StatusOr<bool> CompareValue(const Compare& compare, absl::string_view key, Version version,
                                    ValueReader& values);
  // Returns true if `version` is known to have the value that `key` had when it was checked.
  bool HasCheckedValue(absl::string_view key, Version version, ValueReader& values) const;

  const Versions& versions_;
  RequestBudget& budget_;
  std::vector<CompareHints::Failure>* failures_ = nullptr;
  uint32_t index_ = 0;
  ReadBound read_bound_ = kNewest;
  // Reset when a result differs from the hints, because different comparisons then follow.
  const CompareHints* hints_ = nullptr;
  absl::btree_set<std::string> written_keys_;  // the keys put after the revision of the hints
  KeySet empty_keys_;                          // where HasLiveKey() has found none

  const ValueChecks* checks_ = nullptr;
  absl::flat_hash_map<const Compare*, uint32_t> check_indexes_;
  Revision compact_revision_ = 0;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_READ_COMPARES_H_
