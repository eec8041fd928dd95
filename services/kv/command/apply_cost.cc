#include "services/kv/command/apply_cost.h"

#include <algorithm>
#include <variant>

namespace synod::kv {
namespace {

constexpr size_t kBytesPerCostUnit = 8 << 10;  // One unit is roughly the cost of one small key.
// A value comparison must read the stored value, which may be large.
constexpr int64_t kValueCompareCost = 8;
// A range delete has a bounded cost because it deletes whole buckets of keys at once
// (mvcc/buckets.h). Keys are deleted individually only in the two buckets at the ends of the range.
constexpr int64_t kRangeDeleteCost = kMaxApplyCost / 4;
// The cost of revoking a lease with few keys. It is deliberately low, so that closing a session or
// releasing a lock does not wait behind expensive writes. Most leases have very few keys, and each
// key was already charged for when it was written.
constexpr int64_t kSmallRevocationCost = kNewestRules.max_small_lease_keys / 4;
// A request that returns more stored values than this is assigned kMaxApplyCost, because its
// response may be very large.
constexpr int64_t kMaxCheapReturnedValues = 4;

struct WorkEstimate {
  int64_t cost = 1;
  int64_t returned_value_count = 0;
};

// Returns the cost of the bytes in `fields`. Because bytes add to the cost, a limit on the cost
// also limits the request size.
int64_t CostOfBytes(const auto&... fields) {
  return static_cast<int64_t>((fields.size() + ...) / kBytesPerCostUnit);
}

struct WorkEstimator {
  WorkEstimate operator()(const PutRequest& put) const {
    return {1 + CostOfBytes(put.key, put.value), put.prev_kv};
  }
  WorkEstimate operator()(const DeleteRangeRequest& request) const {
    if (request.range_end.empty()) return {1 + CostOfBytes(request.key), request.prev_kv};
    return {request.prev_kv ? kMaxApplyCost : kRangeDeleteCost};
  }
  WorkEstimate operator()(const RangeRequest& range) const {
    if (!range.range_end.empty()) return {kMaxApplyCost};
    return {1 + CostOfBytes(range.key), !range.keys_only && !range.count_only};
  }
  WorkEstimate operator()(const Compare& compare) const {
    if (!compare.range_end.empty()) return {kMaxApplyCost};
    const int64_t lookup_cost = compare.target == CompareTarget::kValue ? kValueCompareCost : 1;
    return {lookup_cost + CostOfBytes(compare.key, compare.value)};
  }
  // Both branches add to the cost, because both are decoded and authorized. Only one branch is
  // executed, so the number of returned values is the maximum of the two.
  WorkEstimate operator()(const TxnRequest& txn) const {
    WorkEstimate total;
    for (const Compare& compare : txn.compare) total.cost += (*this)(compare).cost;
    for (const auto* branch : {&txn.success, &txn.failure}) {
      int64_t value_count = 0;
      for (const Operation& operation : *branch) {
        const WorkEstimate estimate = std::visit(*this, operation);
        total.cost += estimate.cost;
        value_count += estimate.returned_value_count;
      }
      total.returned_value_count = std::max(total.returned_value_count, value_count);
    }
    return total;
  }
  WorkEstimate operator()(const LeaseRevokeRequest& revoke) const {
    return {revoke.allow_large ? kMaxApplyCost : kSmallRevocationCost};
  }
  // Every auth change copies and rewrites all users and roles.
  WorkEstimate operator()(const AuthRequest&) const { return {kMaxApplyCost}; }

  template <class Other>
  WorkEstimate operator()(const Other&) const {
    return {};
  }
};

}  // namespace

int64_t EstimateApplyCost(const Request& request) {
  const WorkEstimate work = std::visit(WorkEstimator(), request);
  if (work.returned_value_count > kMaxCheapReturnedValues) return kMaxApplyCost;
  return std::min(work.cost, kMaxApplyCost);
}

}  // namespace synod::kv
