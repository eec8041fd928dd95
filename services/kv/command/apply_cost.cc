#include "services/kv/command/apply_cost.h"

#include <algorithm>
#include <variant>

namespace synod::kv {
namespace {

constexpr size_t kBytesPerCostUnit = 8 << 10;
// A value compare reads the stored value, which may be large.
constexpr int64_t kValueCompareCost = 8;
// Only the keys in the buckets at both ends of the range are deleted individually.
constexpr int64_t kRangeDeleteCost = kMaxApplyCost / 4;
// Most leases have very few keys, and each key was already charged for when it was put. Closing a
// session or releasing a lock should not wait behind expensive writes.
constexpr int64_t kSmallRevocationCost = kMaxSmallLeaseKeys / 4;
// A request that returns more stored values than this gets kMaxApplyCost, because its response may
// be very large.
constexpr int64_t kMaxPredictableValues = 4;

struct WorkEstimate {
  int64_t cost = 1;
  int64_t returned_values = 0;
};

// Returns the cost of the combined size of `fields`. All bytes of an operation are counted, so that
// a limit on cost also limits the size of requests.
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
  // Both branches are decoded and authorized, but only one returns values.
  WorkEstimate operator()(const TxnRequest& txn) const {
    WorkEstimate total;
    for (const Compare& compare : txn.compare) total.cost += (*this)(compare).cost;
    for (const auto* branch : {&txn.success, &txn.failure}) {
      int64_t values = 0;
      for (const Operation& operation : *branch) {
        const WorkEstimate estimate = std::visit(*this, operation);
        total.cost += estimate.cost;
        values += estimate.returned_values;
      }
      total.returned_values = std::max(total.returned_values, values);
    }
    return total;
  }
  WorkEstimate operator()(const LeaseRevokeRequest& revoke) const {
    return {revoke.large ? kMaxApplyCost : kSmallRevocationCost};
  }
  // Every change copies and rewrites all users and roles.
  WorkEstimate operator()(const AuthRequest&) const { return {kMaxApplyCost}; }

  template <class Other>
  WorkEstimate operator()(const Other&) const {
    return {};
  }
};

}  // namespace

int64_t EstimateApplyCost(const Request& request) {
  const WorkEstimate work = std::visit(WorkEstimator(), request);
  if (work.returned_values > kMaxPredictableValues) return kMaxApplyCost;
  return std::min(work.cost, kMaxApplyCost);
}

}  // namespace synod::kv
