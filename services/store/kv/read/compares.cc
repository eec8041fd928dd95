#include "services/store/kv/read/compares.h"

#include <algorithm>
#include <iterator>
#include <utility>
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

void CompareEvaluator::UseValueChecks(const ValueChecks& checks,
                                      const ValueDependencies& dependencies,
                                      RevisionBounds bounds) {
  if (checks.revision > bounds.revision || HasAcquiredKeysSince(versions_, checks.revision)) return;
  checks_ = &checks;
  compact_revision_ = bounds.compact_revision;
  uint32_t index = 0;
  for (const Compare* compare : dependencies.compares) check_indexes_[compare] = index++;
}

// The charges decide whether the command exceeds its allowance. They must not depend on the
// history, because replicas record deletes in different ways.
absl::Status CompareEvaluator::UseHints(const CompareHints& hints, RevisionBounds bounds) {
  const int64_t cost = bounds.put_cost - hints.put_cost;
  // The limit bounds the memory of `written_keys_`.
  const auto max_cost =
      static_cast<int64_t>(budget_.rules().max_result_bytes / budget_.costs().value_bytes_per_key);
  if (hints.revision < bounds.compact_revision || hints.revision > bounds.revision || cost < 0 ||
      cost > max_cost || HasAcquiredKeysSince(versions_, hints.revision) ||
      !budget_.ChargeKeys(cost))
    return absl::OkStatus();
  hints_ = &hints;
  return versions_.WalkHistory(ReadBoundAfter(hints.revision), kNewest,
                               [&](Position, absl::string_view key, const HistoryRecord& record) {
                                 if (record.kind == HistoryRecord::Kind::kPut)
                                   written_keys_.emplace(key);
                                 return true;
                               });
}

absl::StatusOr<bool> CompareEvaluator::Evaluate(const Compare& compare) {
  const uint32_t index = index_++;
  const CompareHints::Failure* old_failure = nullptr;
  if (hints_ != nullptr) {
    const auto found =
        std::ranges::lower_bound(hints_->failures, index, {}, &CompareHints::Failure::index);
    if (found != hints_->failures.end() && found->index == index) old_failure = &*found;
  }
  const bool scans_range = hints_ == nullptr && !compare.range_end.empty();
  if (!budget_.ChargeKeys(scans_range ? budget_.costs().range : 0)) return false;
  ASSIGN_OR_RETURN(
      const Scan scan,
      ScanKeys(compare, old_failure != nullptr ? old_failure->key : absl::string_view()));
  // A missing key has no value, so comparing its value always fails. Its version, revisions, and
  // lease are treated as zero.
  const bool holds =
      scan.has_keys ? !scan.failed_key.has_value()
                    : compare.target != CompareTarget::kValue && CompareHolds(compare, Version());
  if (holds != (old_failure == nullptr)) hints_ = nullptr;
  if (!holds && failures_ != nullptr) {
    failures_->push_back({index, scan.failed_key.value_or("")});
    budget_.ChargeResponse(failures_->back().key, /*value_bytes=*/0);
  }
  return holds;
}

absl::StatusOr<CompareEvaluator::Scan> CompareEvaluator::ScanKeys(
    const Compare& compare, absl::string_view old_failed_key) {
  Scan scan;
  absl::Status status;
  ValueReader values(versions_);
  // The earlier evaluation stopped at `old_failed_key`.
  const auto was_scanned = [&](absl::string_view key) {
    return hints_ != nullptr && (old_failed_key.empty() || key <= old_failed_key);
  };
  const auto holds_for = [&](absl::string_view key, Version version) {
    if (was_scanned(key) && version.mod_revision() <= hints_->revision)
      return key != old_failed_key;
    if (compare.target != CompareTarget::kValue)
      return budget_.ChargeKeys(1) && CompareHolds(compare, version);
    const absl::StatusOr<bool> holds = CompareValue(compare, key, version, values);
    status = holds.status();
    return holds.value_or(false);
  };
  const auto walk = [&](KeyRange range) -> absl::Status {
    RETURN_IF_ERROR(WalkLiveKeys(versions_, range, {.read_bound = read_bound_},
                                 [&](absl::string_view key, const Version& version) {
                                   scan.has_keys = true;
                                   if (!holds_for(key, version)) scan.failed_key.emplace(key);
                                   return !scan.failed_key;
                                 }));
    return status;
  };

  const KeyRange range{compare.key, compare.range_end};
  if (hints_ == nullptr || compare.range_end.empty()) {
    RETURN_IF_ERROR(walk(range));
    return scan;
  }
  for (auto key = written_keys_.lower_bound(compare.key);
       key != written_keys_.end() && Contains(range, *key) && was_scanned(*key);) {
    const bool had_keys = std::exchange(scan.has_keys, false);
    RETURN_IF_ERROR(walk({*key, {}}));
    if (scan.failed_key) return scan;
    // A deleted key is not charged, so it must be read only once.
    key = scan.has_keys ? std::next(key) : written_keys_.erase(key);
    scan.has_keys |= had_keys;
  }
  if (!old_failed_key.empty()) RETURN_IF_ERROR(walk({old_failed_key, compare.range_end}));
  if (scan.has_keys) return scan;
  ASSIGN_OR_RETURN(scan.has_keys, HasLiveKey(SpanOf(range)));
  return scan;
}

absl::StatusOr<bool> CompareEvaluator::CompareValue(const Compare& compare, absl::string_view key,
                                                    Version version, ValueReader& values) {
  using Outcome = ValueChecks::Outcome;
  const Outcome outcome = HasCheckedValue(key, version, values)
                              ? RecordedOutcome(*checks_, check_indexes_.at(&compare), key)
                              : Outcome::kUnknown;
  ASSIGN_OR_RETURN(const size_t value_bytes, values.SizeOf(key, &version));
  if (!budget_.ChargeRead(value_bytes)) return false;
  if (outcome != Outcome::kUnknown) return outcome == Outcome::kHolds;
  RETURN_IF_ERROR(values.Fetch(key, &version));
  return CompareHolds(compare, version);
}

bool CompareEvaluator::HasCheckedValue(absl::string_view key, Version version,
                                       ValueReader& values) const {
  if (checks_ == nullptr) return false;
  if (version.mod_revision() <= checks_->revision) return true;
  // A put with `ignore_value` keeps the address. Only a damaged value is worth the search.
  if (version.value_address.empty() || checks_->revision < compact_revision_ ||
      values.FetchLocal(key, &version).ok()) {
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

absl::StatusOr<bool> CompareEvaluator::HasLiveKey(Span span) {
  std::optional<std::string> first_key;
  RETURN_IF_ERROR(
      WalkLiveKeysExcept(versions_, span, empty_keys_, [&](absl::string_view key, const Version&) {
        first_key.emplace(key);
        return false;
      }));
  empty_keys_.Add(Span{std::move(span.lower), first_key.value_or(span.upper)});
  return first_key.has_value();
}

}  // namespace synod::kv
