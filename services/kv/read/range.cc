#include "services/kv/read/range.h"

#include <algorithm>
#include <limits>
#include <utility>

#include "common/base/status_macros.h"
#include "services/kv/command/validate.h"

namespace synod::kv {
namespace {

// Returns the cost, in keys, of reading one version of a key, including its value.
int64_t CostOf(const Version& version, const RequestBudget& budget) {
  const OperationCosts& costs = budget.costs();
  const size_t bytes = version.value.size();
  return std::max(1 + static_cast<int64_t>(bytes / costs.value_bytes_per_key),
                  bytes > costs.value_bytes_per_key ? costs.min_value_read : 0);
}

bool HasRevisionFilters(const RangeRequest& request) {
  return request.min_mod_revision != 0 || request.max_mod_revision != 0 ||
         request.min_create_revision != 0 || request.max_create_revision != 0;
}

bool PassesFilters(const RangeRequest& request, const Version& version) {
  const auto is_within = [](Revision revision, Revision min, Revision max) {
    return (min == 0 || revision >= min) && (max == 0 || revision <= max);
  };
  return is_within(version.mod_revision(), request.min_mod_revision, request.max_mod_revision) &&
         is_within(version.create_revision, request.min_create_revision,
                   request.max_create_revision);
}

// Returns true if the request asks for the storage order, which is ascending by key. A request
// without a sort order also qualifies, even if it has a sort target. For such a request, the limit
// is applied before sorting. etcd has the same quirk.
bool IsStorageOrder(SortTarget target, SortOrder order) {
  return order == SortOrder::kNone || (target == SortTarget::kKey && order == SortOrder::kAscend);
}

bool Precedes(SortTarget target, const KeyValue& a, const KeyValue& b) {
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

// The sort is stable, so ties stay in key order on every replica.
void Sort(const RangeRequest& request, std::vector<KeyValue>& kvs) {
  const SortTarget target = request.sort_target;
  SortOrder order = request.sort_order;
  if (target != SortTarget::kKey && order == SortOrder::kNone) order = SortOrder::kAscend;
  if (IsStorageOrder(target, order)) return;
  const bool descending = order == SortOrder::kDescend;
  std::stable_sort(kvs.begin(), kvs.end(), [&](const KeyValue& a, const KeyValue& b) {
    return descending ? Precedes(target, b, a) : Precedes(target, a, b);
  });
}

// Collects the key-value pairs of a range response. If the response is in ascending key order, the
// pairs are streamed to the sink as they are read. Otherwise they are buffered and sorted first.
// The buffer grows to about twice the request's limit.
class RangeCollector {
 public:
  RangeCollector(const Versions& versions, const RangeRequest& request, RequestBudget& budget,
                 KeyValueSink sink)
      : versions_(versions),
        request_(request),
        budget_(budget),
        sink_(sink),
        // Fetch one extra pair to determine the response's `more` flag.
        fetch_limit_(request.limit > 0 && request.limit < std::numeric_limits<int64_t>::max()
                         ? static_cast<size_t>(request.limit) + 1
                         : std::numeric_limits<size_t>::max()),
        in_storage_order_(
            IsStorageOrder(request.sort_target, request.sort_order) &&
            (request.sort_target == SortTarget::kKey || !HasRevisionFilters(request))),
        is_streaming_(request.sort_target == SortTarget::kKey &&
                      request.sort_order != SortOrder::kDescend),
        drop_values_(request.keys_only && request.sort_target != SortTarget::kValue) {}

  // Returns true if reading more keys cannot change which pairs are returned.
  bool is_full() const { return in_storage_order_ && match_count_ >= fetch_limit_; }

  // Returns false if the budget is exceeded or status() is an error. The read must then be aborted.
  bool Add(absl::string_view key, Version version) {
    if (!PassesFilters(request_, version)) return budget_.ChargeKeys(1);
    if (drop_values_) {
      version.value = {};
    } else {
      status_ = values_.Fetch(key, &version);
    }
    if (!status_.ok() || !budget_.ChargeKeys(CostOf(version, budget_))) return false;
    if (!is_streaming_ && (kvs_.size() / 2 >= std::max(fetch_limit_, kMinSortBatch) ||
                           !budget_.FitsInResponse(key, version.value))) {
      TrimToLimit();
    }
    if (!budget_.ChargeResponse(key, version.value)) return false;
    ++match_count_;
    if (!is_streaming_) {
      kvs_.push_back(ToKeyValue(key, version));
    } else if (match_count_ < fetch_limit_) {
      Emit(ViewOf(key, version));
    }
    return true;
  }

  const absl::Status& status() const { return status_; }

  // Emits the buffered pairs. Returns true if the limit caused any pairs to be omitted.
  bool Finish() {
    Sort(request_, kvs_);
    if (kvs_.size() >= fetch_limit_) kvs_.resize(fetch_limit_ - 1);
    for (const KeyValue& kv : kvs_) {
      Emit({kv.key, kv.value, kv.create_revision, kv.mod_revision, kv.version, kv.lease});
    }
    return match_count_ >= fetch_limit_;
  }

 private:
  static constexpr size_t kMinSortBatch = 1024;

  void Emit(KeyValueView view) {
    if (request_.keys_only) view.value = {};
    sink_(view);
  }

  void TrimToLimit() {
    if (kvs_.size() <= fetch_limit_) return;
    Sort(request_, kvs_);
    for (size_t i = fetch_limit_; i < kvs_.size(); ++i) budget_.RefundResponse(kvs_[i]);
    kvs_.resize(fetch_limit_);
  }

  const Versions& versions_;
  const RangeRequest& request_;
  RequestBudget& budget_;
  const KeyValueSink sink_;
  const size_t fetch_limit_;     // the request's limit plus one
  const bool in_storage_order_;  // the limit applies in storage order, before any sorting
  const bool is_streaming_;      // pairs go straight to the sink, without buffering
  const bool drop_values_;
  size_t match_count_ = 0;     // number of pairs that passed the filters
  std::vector<KeyValue> kvs_;  // buffered pairs, if not streaming
  ValueReader values_{versions_};
  absl::Status status_;
};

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
      return CompareHolds(compare.result, version.value, absl::string_view(compare.value));
    case CompareTarget::kLease:
      return CompareHolds(compare.result, version.lease, compare.number);
  }
  return false;
}

}  // namespace

Error CheckRevision(const RangeRequest& request, RevisionBounds bounds) {
  if (request.revision > bounds.revision) return Error::kFutureRevision;
  if (request.revision > 0 && request.revision < bounds.compact_revision) return Error::kCompacted;
  return Error::kNone;
}

Error CheckRevisionInTxn(const RangeRequest& request, RevisionBounds bounds) {
  if (request.revision == 0) return Error::kNone;
  if (request.revision > bounds.revision) return Error::kFutureRevision;
  if (request.revision < bounds.compact_revision) return Error::kCompacted;
  return Error::kNone;
}

absl::StatusOr<RangeResponse> ExecuteRange(const Versions& versions, const RangeRequest& request,
                                           Revision current_revision, RequestBudget& budget,
                                           KeyValueSink sink) {
  const KeyRange range{request.key, request.range_end};
  const bool is_historical = request.revision > 0 && request.revision < current_revision;
  const ReadBound read_bound = is_historical ? ReadBoundAfter(request.revision) : kNewest;
  RangeResponse response;
  RangeCollector collector(versions, request, budget, sink);
  if (!IsPointRead(request) && !budget.ChargeKeys(budget.costs().range)) return response;
  bool visited_all_keys = true;
  const auto collect = [&](absl::string_view key, const Version& version) {
    visited_all_keys = !request.count_only && !collector.is_full();
    if (!visited_all_keys) return false;
    ++response.count;
    return collector.Add(key, version);
  };
  RETURN_IF_ERROR(
      WalkLiveKeys(versions, range, {.read_bound = read_bound, .budget = &budget}, collect));
  RETURN_IF_ERROR(collector.status());
  response.more = collector.Finish();
  if (visited_all_keys || request.skip_count) return response;
  ASSIGN_OR_RETURN(response.count, CountLiveKeys(versions, range, read_bound, budget));
  return response;
}

absl::StatusOr<RangeResponse> ExecuteRange(const Versions& versions, const RangeRequest& request,
                                           Revision current_revision, RequestBudget& budget) {
  std::vector<KeyValue> kvs;
  absl::StatusOr<RangeResponse> response =
      ExecuteRange(versions, request, current_revision, budget,
                   [&kvs](const KeyValueView& view) { kvs.push_back(ToKeyValue(view)); });
  if (response.ok()) response->kvs = std::move(kvs);
  return response;
}

absl::StatusOr<bool> EvaluateCompares(const Versions& versions,
                                      const std::vector<Compare>& compares, RequestBudget& budget) {
  for (const Compare& compare : compares) {
    if (!budget.ChargeKeys(compare.range_end.empty() ? 0 : budget.costs().range)) return false;
    bool compare_holds = true;
    bool is_key_missing = true;
    const ReadOptions options{.fetch_values = compare.target == CompareTarget::kValue};
    RETURN_IF_ERROR(WalkLiveKeys(
        versions, {compare.key, compare.range_end}, options,
        [&](absl::string_view, const Version& version) {
          is_key_missing = false;
          compare_holds = budget.ChargeKeys(options.fetch_values ? CostOf(version, budget) : 1) &&
                          CompareHolds(compare, version);
          return compare_holds;
        }));
    // A missing key has no value, so comparing its value always fails. Its version, revisions, and
    // lease are treated as zero.
    if (is_key_missing)
      compare_holds = compare.target != CompareTarget::kValue && CompareHolds(compare, Version());
    if (!compare_holds) return false;
  }
  return true;
}

}  // namespace synod::kv
