#include "services/store/kv/read/usage.h"

#include <xxhash.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "common/base/check.h"
#include "common/base/status_macros.h"
#include "services/store/kv/mvcc/skip_path.h"

namespace synod::kv {
namespace {

constexpr int kScannedRecordsPerLookup = 32;  // Both take a similar time.
constexpr int kHistorySamples = 8;
constexpr int kRecordsPerHistorySample = 256;

// Sums bytes by 64-bit hash. Unlike in absl::flat_hash_map, an access usually touches a single
// cache line, which can be prefetched.
class BytesByHash {
 public:
  // Removes all sums. At most two more than `max_size` may be added.
  void Reset(size_t max_size) {
    entries_.assign(max_size + max_size / 4 + 3, {});
    room_ = static_cast<int64_t>(max_size);
  }
  bool has_overflowed() const { return room_ < 0; }

  void Prefetch(uint64_t hash) const { __builtin_prefetch(&entries_[hash % entries_.size()]); }
  int64_t Get(uint64_t hash) const { return entries_[IndexOf(hash)].bytes; }
  void Add(uint64_t hash, int64_t bytes) {
    SYNOD_CHECK(bytes > 0) << "zero marks a free entry";
    SYNOD_CHECK(room_ >= -1) << "a search ends only at a free entry";
    Entry& entry = entries_[IndexOf(hash)];
    if (entry.bytes == 0) --room_;
    entry = {hash, entry.bytes + bytes};
  }

 private:
  struct Entry {
    uint64_t hash = 0;
    int64_t bytes = 0;  // Zero if the entry is free.
  };

  size_t IndexOf(uint64_t hash) const {
    size_t index = hash % entries_.size();
    while (entries_[index].bytes != 0 && entries_[index].hash != hash)
      index = (index + 1) % entries_.size();
    return index;
  }

  std::vector<Entry> entries_;
  int64_t room_ = 0;
};

// Measures the versions that precede the newest versions of keys.
//
// The history is ordered by revision, so each version of a key takes a lookup. Once the lookups
// have taken about as long as a scan of the whole history, one scan measures all remaining keys.
// The cost is therefore within a small factor of that of the better method.
class OldVersionMeter {
 public:
  OldVersionMeter(const Versions& versions, const UsageQuery& query,
                  absl::FunctionRef<bool()> is_cancelled)
      : versions_(versions),
        query_(query),
        is_cancelled_(is_cancelled),
        start_(ReadBoundAfter(std::max<Revision>(query.bounds.compact_revision, 1))) {}

  // Must be called for all keys in order. Adds to the result of the next FinishChild().
  absl::Status Measure(absl::string_view key, absl::string_view child, const NewestRecord& newest) {
    if (!HasRecord(key, newest.version.position)) return absl::OkStatus();
    if (!IsScanned(key)) {
      if (IsFirstWrite(key, newest)) return absl::OkStatus();
      ASSIGN_OR_RETURN(const std::optional<int64_t> bytes, LookUp(key, newest.version.position));
      child_bytes_ += bytes.value_or(0);
      if (bytes) return absl::OkStatus();
      CollectScannedBytes();
      RETURN_IF_ERROR(ScanFrom(key));
    }
    if (!scanned_child_) scanned_child_ = PrefetchEntryOf(child);
    return absl::OkStatus();
  }

  // Returns the bytes of the current child. Must be called after the last key of each child.
  int64_t FinishChild() {
    CollectScannedBytes();
    return std::exchange(child_bytes_, 0);
  }

  // Returns the size of a version that ceased to be visible at `end`, or 0 if that is compacted.
  int64_t SizeOf(absl::string_view key, const Version& version, Position end) const {
    if (!version.is_live() || end < start_) return 0;
    return static_cast<int64_t>(key.size() + version.value_size());
  }

 private:
  bool HasRecord(absl::string_view key, Position position) const {
    return position >= start_ && position >= HistoryStartOf(versions_.ownership(), key);
  }

  // Returns true if the key is known to have no older version. A skip path proves that only if the
  // history is complete, because it omits compacted and imported versions.
  bool IsFirstWrite(absl::string_view key, const NewestRecord& newest) const {
    if (query_.bounds.compact_revision > 0) return false;
    if (HistoryStartOf(versions_.ownership(), key) > start_) return false;
    SkipPath path;
    return path.Parse(newest.skip_path) && path.has_single_record();
  }

  bool IsScanned(absl::string_view key) const { return scanned_ && scanned_->Contains(key); }

  bool IsSelected(absl::string_view key) const {
    const auto span = std::ranges::partition_point(
        query_.spans, [key](const Span& each) { return !each.upper.empty() && each.upper <= key; });
    return span != query_.spans.end() && span->lower <= key;
  }

  // Returns the child's key in `scanned_bytes_`. The callers read another record before they access
  // the entry, because cache misses would otherwise take a third of the time.
  uint64_t PrefetchEntryOf(absl::string_view child) const {
    const uint64_t fingerprint = XXH3_64bits_withSeed(
        child.data(), child.size(), static_cast<uint64_t>(query_.bounds.revision));
    scanned_bytes_.Prefetch(fingerprint);
    return fingerprint;
  }

  void CollectScannedBytes() {
    if (scanned_child_) child_bytes_ += scanned_bytes_.Get(*scanned_child_);
    scanned_child_.reset();
  }

  int64_t SizeOfReplaced(absl::string_view key, const VersionLifetime& replaced,
                         Position position) {
    const bool was_live = replaced.bulk_deleted_at == Position();
    return SizeOf(key, replaced.version, was_live ? position : replaced.bulk_deleted_at);
  }

  // Returns nullopt if it is time for a scan.
  absl::StatusOr<std::optional<int64_t>> LookUp(absl::string_view key, Position position) {
    int64_t total = 0;
    while (HasRecord(key, position)) {
      if (++lookup_count_ > query_.min_lookups) {
        if (!record_count_) RETURN_IF_ERROR(EstimateRecordCount());
        if (lookup_count_ > *record_count_ / kScannedRecordsPerLookup) return std::nullopt;
      }
      if (is_cancelled_()) return absl::CancelledError("read canceled");
      RETURN_IF_ERROR(versions_.GetHistory(position, key, &buffer_));
      HistoryRecord record;
      if (!DecodeHistory(buffer_, &record))
        return CorruptRecordError("history record", HistoryKey(position, key));
      if (!record.replaced) break;
      total += SizeOfReplaced(key, *record.replaced, position);
      position = record.replaced->version.position;
    }
    return total;
  }

  // A revision can have any number of records, so this method samples their density.
  absl::Status EstimateRecordCount() {
    record_count_ = 0;
    const Revision step = (query_.bounds.revision - start_.revision) / kHistorySamples + 1;
    for (Revision first = start_.revision; first <= query_.bounds.revision; first += step) {
      int64_t count = 0;
      Revision last = first;
      RETURN_IF_ERROR(
          versions_.WalkHistory({first, 0}, {first + step, 0},
                                [&](Position position, absl::string_view, const HistoryRecord&) {
                                  last = position.revision;
                                  return ++count < kRecordsPerHistorySample;
                                }));
      *record_count_ += count * (count < kRecordsPerHistorySample ? 1 : step / (last - first + 1));
    }
    return absl::OkStatus();
  }

  // The first scan tries to cover all remaining keys. If their children overflow the table, each
  // further scan covers so few keys that they fit even if every key is a separate child.
  absl::Status ScanFrom(absl::string_view first_key) {
    Span keys{std::string(first_key), query_.spans.back().upper};
    if (!scanned_) {
      const auto expected_children = static_cast<size_t>(2 * *record_count_);
      RETURN_IF_ERROR(Scan(keys, std::min(expected_children, query_.max_children_per_scan)));
      if (!scanned_bytes_.has_overflowed()) return absl::OkStatus();
    }
    size_t count = 0;
    RETURN_IF_ERROR(versions_.WalkNewest(first_key, query_.spans.back().upper,
                                         [&](absl::string_view key, absl::string_view) {
                                           if (++count <= query_.max_children_per_scan) return true;
                                           keys.upper = std::string(key);
                                           return false;
                                         }));
    return Scan(keys, std::min(count, query_.max_children_per_scan));
  }

  // Stops once there are too many children.
  absl::Status Scan(const Span& keys, size_t max_children) {
    scanned_ = keys;
    scanned_bytes_.Reset(max_children);
    uint64_t fingerprint = 0;
    int64_t bytes = 0;
    const auto add_previous_record = [&] {
      if (bytes > 0) scanned_bytes_.Add(fingerprint, bytes);
    };
    RETURN_IF_ERROR(versions_.WalkHistory(
        start_, kNewest,
        [&](Position position, absl::string_view key, const HistoryRecord& record) {
          if (!record.replaced || !IsScanned(key) || !IsSelected(key) || !HasRecord(key, position))
            return true;
          add_previous_record();
          bytes = SizeOfReplaced(key, *record.replaced, position);
          fingerprint = PrefetchEntryOf(ChildOf(key, query_.prefix_bytes, query_.delimiter).name);
          return !scanned_bytes_.has_overflowed();
        }));
    add_previous_record();
    return absl::OkStatus();
  }

  const Versions& versions_;
  const UsageQuery& query_;
  const absl::FunctionRef<bool()> is_cancelled_;
  const Position start_;  // The first position that is not compacted.
  std::string buffer_;
  int64_t lookup_count_ = 0;
  std::optional<int64_t> record_count_;  // An estimate for the whole history.
  std::optional<Span> scanned_;          // The keys of the latest scan.
  // Indexed by a hash of the child's name, so that long names need no more memory. One in ten
  // million full tables has a collision, which attributes one child's history to another child too.
  BytesByHash scanned_bytes_;
  std::optional<uint64_t> scanned_child_;  // The entry that `child_bytes_` does not include yet.
  int64_t child_bytes_ = 0;
};

absl::Status AddKeyUsage(absl::string_view key, absl::string_view bytes, const Deletions* deletions,
                         bool is_owned, OldVersionMeter& meter, ChildUsage& child) {
  NewestRecord newest;
  if (!DecodeNewest(bytes, &newest)) return CorruptRecordError("version record", key);
  const Version& version = newest.version;
  const Position end =
      VersionLifetime{version, FindDeletionPosition(deletions, version)}.dead_since();
  const bool is_live = end == Position();
  const int64_t size = meter.SizeOf(key, version, is_live ? kNewest : end);
  if (!is_live) {
    child.history_bytes += size;
  } else if (is_owned) {
    ++child.keys;
    child.live_bytes += size;
  }
  return meter.Measure(key, child.name, newest);
}

}  // namespace

ChildName ChildOf(absl::string_view key, size_t prefix_bytes, absl::string_view delimiter) {
  const size_t max_bytes = prefix_bytes + kMaxChildNameBytes;
  key = key.substr(0, max_bytes);
  if (const size_t found = key.find(delimiter, prefix_bytes); found != absl::string_view::npos)
    return {key.substr(0, found + delimiter.size()), ChildName::Kind::kDelimited};
  return {key, key.size() == max_bytes ? ChildName::Kind::kTruncated : ChildName::Kind::kKey};
}

absl::Status WalkUsage(const Versions& versions, const UsageQuery& query,
                       absl::FunctionRef<bool()> is_cancelled,
                       absl::FunctionRef<bool(const ChildUsage&)> visit) {
  const KeyOwnership* const ownership = versions.ownership();
  OldVersionMeter meter(versions, query, is_cancelled);
  ChildUsage child;
  bool wants_more = true;
  const auto start_child = [&](absl::string_view name) {
    child.history_bytes += meter.FinishChild();
    if (child.live_bytes + child.history_bytes > 0) wants_more = visit(child);
    child.name.assign(name.data(), name.size());
    child.keys = child.live_bytes = child.history_bytes = 0;
  };
  absl::Status status;
  const auto walk = [&](const Buckets::Segment& segment) {
    const bool is_owned =
        ownership == nullptr || ownership->PartAt(segment.lower).access >= KeyAccess::kOwned;
    const auto add = [&](absl::string_view key, absl::string_view bytes) {
      const absl::string_view name = ChildOf(key, query.prefix_bytes, query.delimiter).name;
      if (name != child.name) start_child(name);
      if (wants_more) status = AddKeyUsage(key, bytes, segment.deletions, is_owned, meter, child);
      return wants_more && status.ok();
    };
    status.Update(versions.WalkNewest(segment.lower, segment.upper, add));
    return wants_more && status.ok();
  };
  for (const Span& span : query.spans) {
    if (is_cancelled()) return absl::CancelledError("read canceled");
    // Omits the copies that are being imported or purged.
    for (const Span& part :
         SpansWithHistory(ownership, span, ReadBoundAfter(query.bounds.revision))) {
      versions.buckets().Visit(part.lower, part.upper, /*skip_dead_buckets=*/false, walk);
      if (!wants_more || !status.ok()) return status;
    }
  }
  start_child("");
  return absl::OkStatus();
}

}  // namespace synod::kv
