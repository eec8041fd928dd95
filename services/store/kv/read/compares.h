// Evaluates the comparisons of a transaction. (etcd: txn/txn.go, applyCompares.)
//
// A comparison can cover any number of keys, and a command blocks all later writes. The evaluator
// therefore charges its work to a budget (CommandHeader::allowance). The charges decide whether the
// command takes effect, so they depend only on the command and on the live keys, which are the same
// on all replicas. Deleted keys are free, because replicas collect them at different times. The
// proposer limits those instead (api/scheduling/write_scheduler.h).
//
// Not thread-safe. The error statuses are described in mvcc/versions.h.
#ifndef SYNOD_SERVICES_STORE_KV_READ_COMPARES_H_
#define SYNOD_SERVICES_STORE_KV_READ_COMPARES_H_

#include <cstdint>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "absl/status/statusor.h"
#include "absl/types/span.h"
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

// Returns true if one scan evaluates both comparisons, provided that they are adjacent.
inline bool SharesScan(const Compare& a, const Compare& b) {
  return !a.range_end.empty() && a.key == b.key && a.range_end == b.range_end;
}

// Used for one transaction, including its nested transactions.
class CompareEvaluator {
 public:
  // The arguments must outlive the evaluator.
  CompareEvaluator(const Versions& versions, RequestBudget& budget)
      : versions_(versions), budget_(budget) {}

  // Makes Evaluate() take outcomes from `checks` instead of reading the values. This lowers the
  // charges, but changes no result. `checks` and `txn` must outlive the evaluator.
  void UseValueChecks(const ValueChecks& checks, const TxnRequest& txn, RevisionBounds bounds);

  // Makes Evaluate() use an older state instead of the newest.
  void set_read_bound(ReadBound bound) { read_bound_ = bound; }

  // Returns whether all of `compares` hold. The result is invalid if the budget is exceeded.
  absl::StatusOr<bool> Evaluate(absl::Span<const Compare> compares);

 private:
  // Evaluates comparisons of the same keys.
  absl::StatusOr<bool> Scan(absl::Span<const Compare> compares);
  absl::StatusOr<bool> HoldsForKey(const Compare& compare, absl::string_view key, Version version,
                                   ValueReader& values);
  // Returns true if the value of `version`, which was written after the checks, is unreadable here
  // but is the same value that was checked.
  bool HasDamagedCheckedValue(absl::string_view key, Version version, ValueReader& values) const;

  const Versions& versions_;
  RequestBudget& budget_;
  ReadBound read_bound_ = kNewest;

  const ValueChecks* checks_ = nullptr;
  absl::flat_hash_map<const Compare*, uint32_t> check_indexes_;
  Revision compact_revision_ = 0;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_READ_COMPARES_H_
