#include "services/store/kv/read/compares.h"

#include <algorithm>
#include <iterator>
#include <variant>

#include "common/base/status_macros.h"

namespace synod::kv {
namespace {

template <class T>
bool CompareHolds(CompareResult result, const T& actual, const T& expected) {
  switch (result) {
    case CompareResult::kEqual:
      return actual == expected;
    case CompareResult::kGreater:
      return actual > expected;
    case CompareResult::kLess:
      return actual < expected;
    case CompareResult::kNotEqual:
      return actual != expected;
  }
  return true;
}

bool CompareHolds(const Compare& compare, const Version& version) {
  switch (compare.target) {
    case CompareTarget::kVersion:
      return CompareHolds(compare.result, version.version, compare.number);
    case CompareTarget::kCreate:
      return CompareHolds(compare.result, version.create_revision, compare.number);
    case CompareTarget::kMod:
      return CompareHolds(compare.result, version.mod_revision(), compare.number);
    case CompareTarget::kValue:
      return HoldsForValue(compare, version.value);
    case CompareTarget::kLease:
      return CompareHolds(compare.result, version.lease, compare.number);
  }
  return false;
}

void AddValueDependencies(const TxnRequest& txn, ValueDependencies& dependencies) {
  for (const Compare& compare : txn.compare) {
    if (compare.target == CompareTarget::kValue) dependencies.compares.push_back(&compare);
  }
  for (const auto* branch : {&txn.success, &txn.failure}) {
    for (const Operation& operation : *branch) {
      if (const auto* nested = std::get_if<TxnRequest>(&operation))
        AddValueDependencies(*nested, dependencies);
      const auto* range = std::get_if<RangeRequest>(&operation);
      if (range != nullptr && range->sort_target == SortTarget::kValue)
        dependencies.sorts.push_back(range);
    }
  }
}

ValueChecks::Outcome RecordedOutcome(const ValueChecks& checks, uint32_t index,
                                     absl::string_view key) {
  const auto next = std::ranges::partition_point(checks.runs, [&](const ValueChecks::Run& run) {
    return run.index < index || (run.index == index && run.first_key <= key);
  });
  return next == checks.runs.begin() ? ValueChecks::Outcome::kHolds : std::prev(next)->outcome;
}

// Imports and purges leave no history, so nothing shows which results they have invalidated.
bool HasAcquiredKeysSince(const Versions& versions, Revision revision) {
  return versions.ownership() != nullptr && revision < versions.ownership()->acquired_revision;
}

}  // namespace

ValueDependencies FindValueDependencies(const TxnRequest& txn) {
  ValueDependencies dependencies;
  AddValueDependencies(txn, dependencies);
  return dependencies;
}

bool HoldsForValue(const Compare& compare, absl::string_view value) {
  return CompareHolds(compare.result, value, absl::string_view(compare.value));
}

void CompareEvaluator::UseValueChecks(const ValueChecks& checks, const TxnRequest& txn,
                                      RevisionBounds bounds) {
  if (checks.revision > bounds.revision || HasAcquiredKeysSince(versions_, checks.revision)) return;
  checks_ = &checks;
  compact_revision_ = bounds.compact_revision;
  const ValueDependencies dependencies = FindValueDependencies(txn);
  uint32_t index = 0;
  for (const Compare* compare : dependencies.compares) check_indexes_[compare] = index++;
}

absl::StatusOr<bool> CompareEvaluator::Evaluate(absl::Span<const Compare> compares) {
  while (!compares.empty()) {
    size_t count = 1;
    while (count < compares.size() && SharesScan(compares[0], compares[count])) ++count;
    ASSIGN_OR_RETURN(const bool holds, Scan(compares.first(count)));
    if (!holds) return false;
    compares.remove_prefix(count);
  }
  return true;
}

absl::StatusOr<bool> CompareEvaluator::Scan(absl::Span<const Compare> compares) {
  const OperationCosts& costs = budget_.costs();
  const KeyRange range{compares[0].key, compares[0].range_end};
  if (!range.range_end.empty() && !budget_.ChargeKeys(costs.range * std::ssize(compares)))
    return false;
  // This result stands if there are no keys. A missing key has no value, so comparing its value
  // always fails. Its version, revisions, and lease are treated as zero.
  absl::StatusOr<bool> holds = std::ranges::all_of(compares, [](const Compare& compare) {
    return compare.target != CompareTarget::kValue && CompareHolds(compare, Version());
  });
  const int64_t key_cost = 1 + std::ssize(compares) / costs.compares_per_key;
  ValueReader values(versions_);
  const auto visit = [&](absl::string_view key, const Version& version) {
    holds = budget_.ChargeKeys(key_cost *
                               (1 + static_cast<int64_t>(key.size() / costs.key_bytes_per_key)));
    for (size_t i = 0; i < compares.size() && holds.value_or(false); ++i)
      holds = HoldsForKey(compares[i], key, version, values);
    return holds.value_or(false);
  };
  RETURN_IF_ERROR(WalkLiveKeys(versions_, range, {.read_bound = read_bound_}, visit));
  return holds;
}

absl::StatusOr<bool> CompareEvaluator::HoldsForKey(const Compare& compare, absl::string_view key,
                                                   Version version, ValueReader& values) {
  if (compare.target != CompareTarget::kValue) return CompareHolds(compare, version);

  using enum ValueChecks::Outcome;
  const ValueChecks::Outcome outcome =
      checks_ != nullptr ? RecordedOutcome(*checks_, check_indexes_.at(&compare), key) : kUnknown;
  if (outcome != kUnknown && version.mod_revision() <= checks_->revision) return outcome == kHolds;
  // The charge comes first, because damage differs between replicas.
  if (!budget_.ChargeRead(version.value_size())) return false;
  if (outcome != kUnknown && HasDamagedCheckedValue(key, version, values)) return outcome == kHolds;
  RETURN_IF_ERROR(values.Fetch(key, &version));
  return CompareHolds(compare, version);
}

bool CompareEvaluator::HasDamagedCheckedValue(absl::string_view key, Version version,
                                              ValueReader& values) const {
  // A put with `ignore_value` keeps the address. Only a damaged value is worth the search.
  if (version.value_address.empty() || checks_->revision < compact_revision_ ||
      values.FetchLocal(&version).ok()) {
    return false;
  }
  bool is_same = false;
  const absl::Status status =
      WalkLiveKeys(versions_, {key, {}}, {.read_bound = ReadBoundAfter(checks_->revision)},
                   [&](absl::string_view, const Version& checked) {
                     return is_same = checked.value_address == version.value_address;
                   });
  return status.ok() && is_same;
}

}  // namespace synod::kv
