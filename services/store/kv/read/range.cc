#include "services/store/kv/read/range.h"

#include <algorithm>
#include <limits>
#include <memory>
#include <utility>

#include "common/base/bytes.h"
#include "common/base/check.h"
#include "common/base/status_macros.h"
#include "services/store/kv/command/validate.h"

namespace synod::kv {
namespace {

// Bounds the time of one ContinueRange() call, even if the filters reject every key.
constexpr int kMaxKeysPerPiece = 16 << 10;

// Returns true if the request asks for the storage order, which is ascending by key. A request
// without a sort order also qualifies, even if it has a sort target. For such a request, the limit
// is applied before sorting. etcd has the same quirk.
bool IsStorageOrder(SortTarget target, SortOrder order) {
  return order == SortOrder::kNone || (target == SortTarget::kKey && order == SortOrder::kAscend);
}

bool IsInKeyOrder(const RangeRequest& request) {
  return request.sort_target == SortTarget::kKey && request.sort_order != SortOrder::kDescend;
}

ReadBound ReadBoundOf(const RangeRequest& request, Revision current_revision) {
  if (request.revision <= 0 || request.revision >= current_revision) return kNewest;
  return {request.revision + 1, static_cast<uint32_t>(request.sub_revision)};
}

// A pair that is being sorted. A value in the value log is read only if it is the sort target.
struct SortEntry {
  std::string key;
  std::string value;  // replaces `version.value`
  Version version;
  size_t charged_value_bytes = 0;
  bool is_truncated = false;  // `value` is only a prefix, and the rest is stored out of line
};

bool Precedes(SortTarget target, const SortEntry& a, const SortEntry& b) {
  switch (target) {
    case SortTarget::kKey:
      return a.key < b.key;
    case SortTarget::kVersion:
      return a.version.version < b.version.version;
    case SortTarget::kCreate:
      return a.version.create_revision < b.version.create_revision;
    case SortTarget::kMod:
      return a.version.mod_revision() < b.version.mod_revision();
    case SortTarget::kValue:
      return a.value < b.value;
  }
  return false;
}

// Selects and orders the key-value pairs of a range response. If the response is in ascending key
// order, the pairs are emitted as they are found. Otherwise they are buffered and sorted first. The
// buffer grows to about twice the request's limit.
class RangeCollector {
 public:
  // Receives a version whose value may still have to be fetched.
  using Emitter = absl::FunctionRef<absl::Status(absl::string_view key, Version& version)>;

  // What counts toward the budget's limit on bytes.
  enum class Charge : uint8_t { kWholeResponse, kSortBuffer };

  RangeCollector(const Versions& versions, const RangeRequest& request, RequestBudget& budget,
                 Charge charge, Emitter emit)
      : versions_(versions),
        request_(request),
        budget_(budget),
        charge_(charge),
        emit_(emit),
        // Fetch one extra pair to determine the response's `more` flag.
        fetch_limit_(request.limit > 0 && request.limit < std::numeric_limits<int64_t>::max()
                         ? static_cast<size_t>(request.limit) + 1
                         : std::numeric_limits<size_t>::max()),
        in_storage_order_(
            IsStorageOrder(request.sort_target, request.sort_order) &&
            (request.sort_target == SortTarget::kKey || !HasRevisionFilters(request))) {}

  absl::StatusOr<RangeResponse> Run(Revision current_revision) {
    const KeyRange range{request_.key, request_.range_end};
    const ReadBound read_bound = ReadBoundOf(request_, current_revision);
    RangeResponse response;
    if (!IsPointRead(request_) && !budget_.ChargeKeys(budget_.costs().range)) return response;
    bool visited_all_keys = true;
    absl::Status status;
    const auto collect = [&](absl::string_view key, const Version& version) {
      const bool is_full = in_storage_order_ && match_count_ >= fetch_limit_;
      visited_all_keys = !request_.count_only && !is_full;
      if (!visited_all_keys) return false;
      ++response.count;
      if (!PassesFilters(request_, version)) return budget_.ChargeKeys(1);
      status = Add(key, version);
      return status.ok() && budget_.error() == Error::kNone;
    };
    RETURN_IF_ERROR(WalkLiveKeys(versions_, range, {.read_bound = read_bound}, collect));
    RETURN_IF_ERROR(status);
    if (budget_.error() != Error::kNone) return response;
    RETURN_IF_ERROR(EmitSortedEntries());
    response.more = match_count_ >= fetch_limit_;
    if (visited_all_keys || request_.skip_count) return response;
    ASSIGN_OR_RETURN(response.count, CountLiveKeys(versions_, range, read_bound));
    return response;
  }

 private:
  static constexpr size_t kMinSortBatch = 1024;
  // Once a sort holds this much, it keeps only a prefix of further values.
  static constexpr size_t kMaxWholeValueBytes = 32 << 20;
  static constexpr size_t kValuePrefixBytes = 128;

  absl::Status Add(absl::string_view key, Version version) {
    if (request_.sort_target == SortTarget::kValue) {
      RETURN_IF_ERROR(values_.Fetch(key, &version));
    } else if (request_.keys_only) {
      DropValue(version);
    }
    const bool is_truncated =
        charge_ == Charge::kSortBuffer && version.value.size() > kValuePrefixBytes &&
        !version.value_address.empty() &&
        initial_budget_bytes_ - budget_.remaining_response_bytes() > kMaxWholeValueBytes;
    if (is_truncated) version.value = version.value.substr(0, kValuePrefixBytes);
    size_t value_bytes = version.value.size();
    if (charge_ == Charge::kWholeResponse) {
      value_bytes = version.value_size();
      if (!budget_.ChargeRead(value_bytes)) return absl::OkStatus();
    }
    ++match_count_;
    if (IsInKeyOrder(request_)) {
      const bool fits = charge_ == Charge::kSortBuffer || budget_.ChargeResponse(key, value_bytes);
      return fits && match_count_ < fetch_limit_ ? emit_(key, version) : absl::OkStatus();
    }
    // Trim once the buffer holds two batches, so that the cost of trimming is amortized.
    const size_t batch = is_truncated ? fetch_limit_ : std::max(fetch_limit_, kMinSortBatch);
    if (entries_.size() / 2 >= batch || !budget_.FitsInResponse(key, value_bytes)) TrimToLimit();
    if (!budget_.ChargeResponse(key, value_bytes)) return absl::OkStatus();
    std::string value(std::exchange(version.value, {}));
    entries_.push_back(std::make_unique<SortEntry>(
        SortEntry{std::string(key), std::move(value), version, value_bytes, is_truncated}));
    return sort_status_;
  }

  // Reads the values again if their prefixes do not decide. Returns false after an error.
  bool IsLess(const SortEntry& a, const SortEntry& b) {
    if (!sort_status_.ok()) return false;
    if ((!a.is_truncated && !b.is_truncated) ||
        a.value.compare(0, kValuePrefixBytes, b.value, 0, kValuePrefixBytes) != 0) {
      return Precedes(request_.sort_target, a, b);
    }
    const auto value_of = [this](const SortEntry& entry, ValueReader& reader) -> absl::string_view {
      if (!entry.is_truncated) return entry.value;
      Version version = entry.version;
      sort_status_.Update(reader.Fetch(entry.key, &version));
      return version.value;
    };
    ValueReader a_reader(versions_);
    ValueReader b_reader(versions_);
    return value_of(a, a_reader) < value_of(b, b_reader) && sort_status_.ok();
  }

  // The sort is stable, so ties stay in key order on every replica.
  void Sort() {
    const bool descending = request_.sort_order == SortOrder::kDescend;
    std::stable_sort(entries_.begin(), entries_.end(), [&](const auto& a, const auto& b) {
      return descending ? IsLess(*b, *a) : IsLess(*a, *b);
    });
  }

  void TrimToLimit() {
    if (entries_.size() <= fetch_limit_) return;
    Sort();
    for (; entries_.size() > fetch_limit_; entries_.pop_back())
      budget_.RefundResponse(entries_.back()->key, entries_.back()->charged_value_bytes);
  }

  absl::Status EmitSortedEntries() {
    Sort();
    RETURN_IF_ERROR(sort_status_);
    if (entries_.size() >= fetch_limit_) entries_.resize(fetch_limit_ - 1);
    for (std::unique_ptr<SortEntry>& entry : entries_) {
      if (!entry->is_truncated) entry->version.value = entry->value;
      if (request_.keys_only) DropValue(entry->version);
      RETURN_IF_ERROR(emit_(entry->key, entry->version));
      entry.reset();
    }
    return absl::OkStatus();
  }

  const Versions& versions_;
  const RangeRequest& request_;
  RequestBudget& budget_;
  const Charge charge_;
  const Emitter emit_;
  const size_t fetch_limit_;     // the request's limit plus one
  const bool in_storage_order_;  // the limit applies in storage order, before any sorting
  size_t match_count_ = 0;       // number of pairs that passed the filters
  std::vector<std::unique_ptr<SortEntry>> entries_;
  const size_t initial_budget_bytes_ = budget_.remaining_response_bytes();
  absl::Status sort_status_;
  ValueReader values_{versions_};
};

// Reads the values of a list. Adjacent keys rarely have adjacent values, so a list whose values are
// not in the page cache would wait for the disk once per key. When a sample is not cached, this
// class requests the values of the following keys too, which the disk then reads concurrently.
class ListValueReader {
 public:
  // At most `max_pairs` values will be fetched.
  ListValueReader(const Versions& versions, RangeCursor& cursor, ReadBound read_bound,
                  int64_t max_pairs)
      : versions_(versions),
        request_(cursor.request),
        read_bound_(read_bound),
        max_pairs_(max_pairs),
        values_until_sample_(cursor.values_until_sample) {
    if (values_until_sample_ == 0) values_until_sample_ = kMinSampleInterval;
  }

  // See ValueReader::Fetch().
  absl::Status Fetch(absl::string_view key, Version* version) {
    if (!version->value_address.empty() && --values_until_sample_ <= 0 && IsInKeyOrder(request_)) {
      values_until_sample_ = sample_interval_ = std::min(2 * sample_interval_, kMaxSampleInterval);
      if (versions_.PrefetchValues(version->value_address)) PrefetchFrom(key);
    }
    --max_pairs_;
    return values_.Fetch(key, version);
  }

 private:
  // A sample costs as much as a read, so samples become rarer while they are cached.
  static constexpr int64_t kMinSampleInterval = 8;
  static constexpr int64_t kMaxSampleInterval = 64;
  static constexpr int64_t kMaxPrefetchedKeys = 256;
  static constexpr size_t kMaxPrefetchedBytes = 4 << 20;

  void PrefetchFrom(absl::string_view first_key) {
    const int64_t max_keys = std::min(max_pairs_, kMaxPrefetchedKeys);
    size_t bytes = 0;
    values_until_sample_ = 0;
    sample_interval_ = kMinSampleInterval;
    const auto prefetch = [&](absl::string_view /*key*/, const Version& version) {
      if (!version.value_address.empty() && PassesFilters(request_, version)) {
        versions_.PrefetchValues(version.value_address);
        bytes += version.value_address.size;
      }
      return ++values_until_sample_ < max_keys && bytes < kMaxPrefetchedBytes;
    };
    // The list itself reports any error.
    WalkLiveKeys(versions_, {first_key, request_.range_end}, {.read_bound = read_bound_}, prefetch)
        .IgnoreError();
  }

  const Versions& versions_;
  const RangeRequest& request_;
  const ReadBound read_bound_;
  int64_t max_pairs_;
  int64_t sample_interval_ = kMinSampleInterval;
  int64_t& values_until_sample_;
  ValueReader values_{versions_};
};

void AppendToIndex(absl::string_view key, Version version, std::string& index) {
  if (!version.value_address.empty()) version.value = {};
  AppendBytes(index, key);
  AppendBytes(index, EncodeNewest({version, {}}));
}

// Visits the remaining entries of the cursor's index until `visit` returns false.
absl::Status WalkIndex(const Versions& versions, ReadBound read_bound, RangeCursor& cursor,
                       VersionVisitor visit) {
  ByteReader index(absl::string_view(cursor.sorted_index).substr(cursor.index_offset));
  bool wants_more = true;
  const auto forward = [&](absl::string_view key, const Version& version) {
    return wants_more = visit(key, version);
  };
  while (wants_more && !index.done()) {
    const absl::string_view key = index.ReadBytes();
    NewestRecord record;
    if (!DecodeNewest(index.ReadBytes(), &record)) return CorruptRecordError("sorted index", key);
    if (cursor.has_changed_view) {
      RETURN_IF_ERROR(WalkLiveKeys(versions, {key, {}}, {.read_bound = read_bound}, forward));
    } else {
      forward(key, record.version);
    }
  }
  cursor.index_offset = cursor.sorted_index.size() - index.remaining().size();
  return absl::OkStatus();
}

}  // namespace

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

void DropValue(Version& version) {
  version.value = {};
  version.value_address = {};
  version.plain_size = 0;
}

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
  ValueReader values(versions, ValueUse::kResponse);
  const auto emit = [&](absl::string_view key, Version& version) {
    absl::Status status = values.Fetch(key, &version);
    if (status.ok()) sink(ViewOf(key, version));
    return status;
  };
  return RangeCollector(versions, request, budget, RangeCollector::Charge::kWholeResponse, emit)
      .Run(current_revision);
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

absl::StatusOr<RangeResponse> BeginRange(const Versions& versions, Revision current_revision,
                                         RequestBudget& budget, RangeSinks sinks,
                                         RangeCursor& cursor) {
  const RangeRequest& request = cursor.request;
  ListValueReader values(versions, cursor, ReadBoundOf(request, current_revision),
                         request.limit > 0 ? request.limit : std::numeric_limits<int64_t>::max());
  const auto emit = [&](absl::string_view key, Version& version) -> absl::Status {
    if (sinks.reads_values) {
      RETURN_IF_ERROR(values.Fetch(key, &version));
      sinks.reads_values = sinks.pair(ViewOf(key, version));
      return absl::OkStatus();
    }
    if (cursor.remaining_pairs++ == 0) cursor.next_key = std::string(key);
    if (!IsInKeyOrder(request)) AppendToIndex(key, version, cursor.sorted_index);
    const size_t value_bytes = version.value_size();
    version.value = {};
    sinks.size(ViewOf(key, version), value_bytes);
    return absl::OkStatus();
  };
  return RangeCollector(versions, request, budget, RangeCollector::Charge::kSortBuffer, emit)
      .Run(current_revision);
}

absl::Status ContinueRange(const Versions& versions, Revision current_revision,
                           absl::FunctionRef<bool(const KeyValueView&)> sink, RangeCursor& cursor) {
  SYNOD_CHECK(cursor.remaining_pairs > 0);
  const RangeRequest& request = cursor.request;
  const ReadBound read_bound = ReadBoundOf(request, current_revision);
  const std::string first_key = cursor.next_key;
  ListValueReader values(versions, cursor, read_bound, cursor.remaining_pairs);
  absl::Status status;
  int visited_keys = 0;
  bool wants_more = true;
  const auto visit = [&](absl::string_view key, Version version) {
    if (PassesFilters(request, version)) {
      if (request.keys_only) DropValue(version);
      status = values.Fetch(key, &version);
      wants_more = status.ok() && sink(ViewOf(key, version));
      --cursor.remaining_pairs;
    }
    wants_more = wants_more && cursor.remaining_pairs > 0 && ++visited_keys < kMaxKeysPerPiece;
    if (!wants_more) cursor.next_key = std::string(key) + '\0';
    return wants_more;
  };
  RETURN_IF_ERROR(IsInKeyOrder(request) ? WalkLiveKeys(versions, {first_key, request.range_end},
                                                       {.read_bound = read_bound}, visit)
                                        : WalkIndex(versions, read_bound, cursor, visit));
  return wants_more ? CorruptRecordError("range (missing keys)", first_key) : status;
}

}  // namespace synod::kv
