#include "tests/support/model/queries.h"

#include <algorithm>
#include <compare>
#include <cstddef>
#include <iterator>
#include <vector>

namespace synod::kv {
namespace {

bool HasFilters(const RangeRequest& request) {
  return request.min_mod_revision != 0 || request.max_mod_revision != 0 ||
         request.min_create_revision != 0 || request.max_create_revision != 0;
}

bool PassesFilters(const KeyValue& kv, const RangeRequest& request) {
  const auto is_within = [](Revision revision, Revision min, Revision max) {
    return revision >= min && (max == 0 || revision <= max);
  };
  return is_within(kv.mod_revision, request.min_mod_revision, request.max_mod_revision) &&
         is_within(kv.create_revision, request.min_create_revision, request.max_create_revision);
}

bool SortsBefore(const KeyValue& a, const KeyValue& b, SortTarget target) {
  switch (target) {
    case SortTarget::kKey:
      return a.key < b.key;
    case SortTarget::kVersion:
      return a.version < b.version;
    case SortTarget::kCreate:
      return a.create_revision < b.create_revision;
    case SortTarget::kMod:
      return a.mod_revision < b.mod_revision;
    case SortTarget::kValue:
      return a.value < b.value;
  }
  return false;
}

// Compares the target field of `kv` with the operand of `compare`.
std::strong_ordering CompareWithOperand(const KeyValue& kv, const Compare& compare) {
  switch (compare.target) {
    case CompareTarget::kVersion:
      return kv.version <=> compare.number;
    case CompareTarget::kCreate:
      return kv.create_revision <=> compare.number;
    case CompareTarget::kMod:
      return kv.mod_revision <=> compare.number;
    case CompareTarget::kLease:
      return kv.lease <=> compare.number;
    case CompareTarget::kValue:
      return kv.value <=> compare.value;
  }
  return std::strong_ordering::equal;
}

bool SatisfiesCompare(const KeyValue& kv, const Compare& compare) {
  const std::strong_ordering order = CompareWithOperand(kv, compare);
  switch (compare.result) {
    case CompareResult::kEqual:
      return order == 0;
    case CompareResult::kGreater:
      return order > 0;
    case CompareResult::kLess:
      return order < 0;
    case CompareResult::kNotEqual:
      return order != 0;
  }
  return false;
}

}  // namespace

RangeResponse QueryRange(const KeySpace& keys, const RangeRequest& request, Revision revision) {
  std::vector<const KeyValue*> pairs = keys.Select(request.key, request.range_end, revision);
  RangeResponse response{.count = std::ssize(pairs)};
  if (request.count_only) return response;

  const size_t limit = request.limit > 0 ? static_cast<size_t>(request.limit) : pairs.size();
  // If the request has no sort order and no filters, etcd reads only the first `limit` + 1 keys. It
  // still sorts those keys by the sort target afterward.
  if (request.sort_order == SortOrder::kNone && !HasFilters(request) && pairs.size() > limit) {
    pairs.resize(limit + 1);
  }
  std::erase_if(pairs, [&](const KeyValue* kv) { return !PassesFilters(*kv, request); });
  std::stable_sort(pairs.begin(), pairs.end(), [&](const KeyValue* a, const KeyValue* b) {
    return request.sort_order == SortOrder::kDescend ? SortsBefore(*b, *a, request.sort_target)
                                                     : SortsBefore(*a, *b, request.sort_target);
  });
  response.more = pairs.size() > limit;
  if (response.more) pairs.resize(limit);
  for (const KeyValue* kv : pairs) {
    response.kvs.push_back(*kv);
    if (request.keys_only) response.kvs.back().value.clear();
  }
  return response;
}

bool QueryCompare(const KeySpace& keys, const Compare& compare, Revision revision) {
  const std::vector<const KeyValue*> pairs = keys.Select(compare.key, compare.range_end, revision);
  // For a missing key, numeric fields compare as zero and every value comparison fails.
  if (pairs.empty()) {
    return compare.target != CompareTarget::kValue && SatisfiesCompare(KeyValue(), compare);
  }
  return std::all_of(pairs.begin(), pairs.end(),
                     [&](const KeyValue* kv) { return SatisfiesCompare(*kv, compare); });
}

int64_t QueryCompareCost(const KeySpace& keys, const TxnRequest& txn, Revision revision,
                         Revision checked_revision) {
  int64_t cost = 0;
  bool succeeded = true;
  for (auto first = txn.compare.begin(); first != txn.compare.end() && succeeded;) {
    const auto end = std::find_if(first + 1, txn.compare.end(), [&](const Compare& next) {
      return next.range_end.empty() || next.key != first->key || next.range_end != first->range_end;
    });
    if (!first->range_end.empty()) cost += 128 * (end - first);
    for (const KeyValue* kv : keys.Select(first->key, first->range_end, revision)) {
      cost += (1 + (end - first) / 32) * (1 + std::ssize(kv->key) / 512);
      const auto charge_and_test = [&](const Compare& compare) {
        const int64_t bytes = std::ssize(kv->value);
        if (compare.target == CompareTarget::kValue && kv->mod_revision > checked_revision)
          cost += std::max<int64_t>(1 + bytes / 128, bytes > 128 ? 16 : 0);
        return SatisfiesCompare(*kv, compare);
      };
      if (!std::all_of(first, end, charge_and_test)) break;
    }
    for (; first != end; ++first) succeeded = succeeded && QueryCompare(keys, *first, revision);
  }
  for (const Operation& operation : succeeded ? txn.success : txn.failure) {
    if (const auto* nested = std::get_if<TxnRequest>(&operation))
      cost += QueryCompareCost(keys, *nested, revision, checked_revision);
  }
  return cost;
}

}  // namespace synod::kv
