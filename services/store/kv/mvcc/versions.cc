#include "services/store/kv/mvcc/versions.h"

#include <algorithm>
#include <utility>

#include "absl/strings/cord.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/base/status_macros.h"
#include "services/store/kv/model/value_compression.h"

namespace synod::kv {
namespace {

using storage::Column;

constexpr size_t kMaxReadAheadBytes = 128 << 10;
// Copying this many unneeded bytes costs about as much as another read.
constexpr size_t kMaxReadAheadGapBytes = 4 << 10;

// A walk that has searched the history of this many keys caches the next kScannedRecords records.
// Both take about the same time, so a scan that is of no use at most doubles the cost.
constexpr int kSearchesPerScan = 64;
constexpr int kScannedRecords = 512;

absl::Status ScanFirstChanges(const Versions& versions, FirstChanges& changes) {
  const std::optional<Position> start = changes.end();
  if (!start) return absl::OkStatus();
  Position end = *start;
  FirstChanges::Records records;
  int count = 0;
  const absl::Status status = versions.WalkHistory(
      *start, kNewest, [&](Position position, absl::string_view key, const HistoryRecord& record) {
        if (++count > kScannedRecords && position >= end)
          return false;  // Keys can share a position.
        end = {position.revision, position.sub + 1};
        if (record.kind == HistoryRecord::Kind::kPut ||
            record.kind == HistoryRecord::Kind::kDelete) {
          records.emplace_back(key, EncodeHistory(record));
        }
        return true;
      });
  if (status.ok()) changes.Extend(std::move(records), end);
  // Other errors may concern records that this read does not need.
  return absl::IsCancelled(status) ? status : absl::OkStatus();
}

// Decodes the records of Column::kCurrent (the newest version of each key; see format.h) and visits
// the keys that were live at `options.read_bound`.
class LiveKeyVisitor {
 public:
  LiveKeyVisitor(const Versions& versions, const ReadOptions& options, VersionVisitor visit)
      : versions_(versions), options_(options), visit_(visit) {}

  // Returns false to end the walk. `deletions` lists the bulk deletes in the key's bucket (a key
  // range; see buckets.h).
  bool operator()(absl::string_view key, absl::string_view bytes, const Deletions* deletions) {
    NewestRecord newest;
    if (!DecodeNewest(bytes, &newest)) return Fail(CorruptRecordError("version record", key));
    VersionLifetime visible{newest.version, FindDeletionPosition(deletions, newest.version)};
    const ReadBound read_bound = options_.read_bound;
    const bool is_known_live = options_.keys_suffice && visible.version.is_live() &&
                               visible.version.create_revision < read_bound.revision;
    if (visible.version.position >= read_bound && !is_known_live) {
      const absl::StatusOr<bool> found = RollBack(key, visible);
      if (!found.ok()) return Fail(found.status());
      if (!*found) return true;
    }
    const bool is_bulk_deleted =
        visible.bulk_deleted_at != Position() && visible.bulk_deleted_at < read_bound;
    if (!visible.version.is_live() || is_bulk_deleted) return true;
    stopped_ = !visit_(key, visible.version);
    return !stopped_;
  }

  bool done() const { return stopped_ || !status_.ok(); }
  const absl::Status& status() const { return status_; }

 private:
  // Replaces `visible` with the newest version before the read bound. Returns false if there is
  // none.
  absl::StatusOr<bool> RollBack(absl::string_view key, VersionLifetime& visible) {
    if (options_.read_bound < HistoryStartOf(versions_.ownership(), key))
      return absl::OutOfRangeError("the revision belongs to another shard");
    if (HistoryCache* const cache = versions_.history_cache()) {
      const auto changes = cache->ChangesSince(options_.read_bound, /*will_extend=*/false);
      if (HistoryRecord record; changes != nullptr && changes->Find(key, &history_buffer_) &&
                                DecodeHistory(history_buffer_, &record)) {
        if (record.replaced) visible = *record.replaced;
        return record.replaced.has_value();
      }
      if (++search_count_ % kSearchesPerScan == 0) {
        RETURN_IF_ERROR(ScanFirstChanges(
            versions_, *cache->ChangesSince(options_.read_bound, /*will_extend=*/true)));
      }
    }
    return FindOlderVersion(versions_, key, visible.version.position, options_.read_bound, &visible,
                            &history_buffer_);
  }

  bool Fail(absl::Status status) {
    status_ = std::move(status);
    return false;
  }

  const Versions& versions_;
  const ReadOptions options_;
  const VersionVisitor visit_;
  std::string history_buffer_;
  int64_t search_count_ = 0;
  bool stopped_ = false;
  absl::Status status_;
};

}  // namespace

absl::Status CorruptRecordError(absl::string_view what, absl::string_view key) {
  return absl::DataLossError(absl::StrCat("corrupt ", what, " at key ", absl::CHexEscape(key)));
}

constexpr char kLostValuePayload[] = "synod/lost-value";

absl::Status LostValueError(const DamagedValue& value) {
  absl::Status error = absl::UnavailableError(
      absl::StrCat("the value of key \"", absl::CHexEscape(value.id.key), "\" at revision ",
                   value.id.position.revision, " is damaged: ", value.cause.message()));
  error.SetPayload(kLostValuePayload, absl::Cord());
  return error;
}

bool IsLostValue(const absl::Status& status) {
  return status.GetPayload(kLostValuePayload).has_value();
}

absl::StatusOr<std::string> EngineVersions::RepairValue(const DamagedValue& value,
                                                        bool must_wait) const {
  if (damage_handler_ == nullptr) return LostValueError(value);
  return damage_handler_->RepairValue(value, reader_, must_wait);
}

absl::StatusOr<bool> EngineVersions::GetNewest(absl::string_view key, std::string* bytes) const {
  if (cache_ref_.cache != nullptr && cache_ref_.cache->Find(key, cache_ref_.batch, bytes))
    return true;
  return reader_.Get(Column::kCurrent, key, bytes);
}

absl::Status EngineVersions::WalkNewest(absl::string_view lower, absl::string_view upper,
                                        BytesVisitor visit) const {
  return Walk(Column::kCurrent, lower, upper, visit);
}

absl::StatusOr<bool> EngineVersions::GetMeta(absl::string_view key, std::string* bytes) const {
  return reader_.Get(Column::kMeta, key, bytes);
}

absl::Status EngineVersions::WalkMeta(absl::string_view lower, absl::string_view upper,
                                      BytesVisitor visit) const {
  return Walk(Column::kMeta, lower, upper, visit);
}

absl::Status EngineVersions::Walk(Column column, absl::string_view lower, absl::string_view upper,
                                  BytesVisitor visit) const {
  const auto it = reader_.NewIterator(column, lower, upper);
  for (it->SeekToFirst(); it->Valid(); it->Next()) {
    if (!visit(it->key(), it->value())) return absl::OkStatus();
  }
  return it->status();
}

absl::Status EngineVersions::GetHistory(Position position, absl::string_view key,
                                        std::string* bytes) const {
  const std::string history_key = HistoryKey(position, key);
  ASSIGN_OR_RETURN(bool found, reader_.Get(Column::kHistory, history_key, bytes));
  if (found) return absl::OkStatus();
  if (position.revision <= dropped_revision_.load()) {
    return absl::OutOfRangeError(
        absl::StrCat("revision ", position.revision, " has been compacted"));
  }
  return absl::DataLossError(
      absl::StrCat("history record missing at key ", absl::CHexEscape(history_key)));
}

absl::StatusOr<std::string> EngineVersions::ReadValues(storage::ValueExtent extent) const {
  return reader_.ReadValues(extent);
}

absl::Status EngineVersions::WalkHistory(Position from, Position to, HistoryVisitor visit) const {
  const auto it = reader_.NewIterator(Column::kHistory, HistoryKey(from), HistoryKey(to));
  for (it->SeekToFirst(); it->Valid(); it->Next()) {
    Position position;
    absl::string_view key;
    HistoryRecord record;
    if (!DecodeHistoryKey(it->key(), &position, &key) || !DecodeHistory(it->value(), &record)) {
      return CorruptRecordError("history record", it->key());
    }
    if (!visit(position, key, record)) break;
  }
  if (!it->status().ok()) return it->status();
  // Some records may have been dropped before the iterator reached them.
  if (dropped_revision_.load() < from.revision) return absl::OkStatus();
  return absl::OutOfRangeError(absl::StrCat("revision ", from.revision, " has been compacted"));
}

std::array<Span, 2> EdgesOf(const Span& span, const Buckets::CoveredRange& covered) {
  const std::string lower(covered.lower);
  const std::string upper(covered.upper);
  // If the covered buckets extend to the end of the key space, nothing remains to their right.
  const Span empty_span{span.lower, span.lower};
  return {Span{span.lower, lower}, upper.empty() ? empty_span : Span{upper, span.upper}};
}

absl::Status ValueReader::FetchLocal(Version* version) {
  const storage::ValueExtent address = version->value_address;
  if (address.empty() || !version->value.empty()) return absl::OkStatus();
  if (address.file != buffered_.file || address.offset < buffered_.offset ||
      address.end() > buffered_.end()) {
    RETURN_IF_ERROR(FillBuffer(address));
  }
  used_bytes_ += address.size;
  const auto stored = storage::ParseValueRecord(
      address, absl::string_view(buffer_).substr(address.offset - buffered_.offset));
  if (!stored.ok() || SetValue(*stored, version)) return stored.status();
  return absl::DataLossError(absl::StrCat("cannot decompress the value in ",
                                          storage::ValueFileName(address.file), " at offset ",
                                          address.offset));
}

bool ValueReader::SetValue(absl::string_view stored, Version* version) {
  // A compressed value is shorter than its plain size. A substitute for a lost value is not.
  if (form_ == ValueForm::kStored || stored.size() == version->value_size()) {
    version->value = stored;
    return true;
  }
  if (!Decompress(stored, version->plain_size, &plain_)) return false;
  version->value = plain_;
  return true;
}

absl::Status ValueReader::Repair(absl::string_view key, Version* version,
                                 const absl::Status& cause) {
  if (!absl::IsDataLoss(cause)) return cause;
  const DamagedValue damaged{{std::string(key), version->position},
                             version->value_address,
                             cause,
                             use_,
                             version->value_size()};
  buffered_ = {};
  ASSIGN_OR_RETURN(buffer_, versions_.RepairValue(damaged, /*must_wait=*/false));
  return SetValue(buffer_, version) ? absl::OkStatus() : LostValueError(damaged);
}

// The read-ahead is proportional to the part of the previous read that was used, so no order of
// values can cause much waste.
absl::Status ValueReader::FillBuffer(storage::ValueExtent address) {
  const bool is_sequential = address.file == buffered_.file && address.offset >= buffered_.offset &&
                             address.offset <= buffered_.end() + kMaxReadAheadGapBytes;
  storage::ValueExtent extent = address;
  if (is_sequential) {
    extent.size += static_cast<uint32_t>(std::min(2 * used_bytes_, kMaxReadAheadBytes));
  }
  absl::StatusOr<std::string> bytes = versions_.ReadValues(extent);
  // The error may concern only the following values.
  if (!bytes.ok() && is_sequential) bytes = versions_.ReadValues(address);
  ASSIGN_OR_RETURN(buffer_, std::move(bytes));
  buffered_ = {address.file, address.offset, static_cast<uint32_t>(buffer_.size())};
  used_bytes_ = 0;
  return absl::OkStatus();
}

absl::StatusOr<std::optional<LeaseRecord>> ReadLease(const Versions& versions, int64_t id) {
  if (const KeyOwnership* ownership = versions.ownership(); ownership && !ownership->is_root) {
    const absl::Span<const LeaseGrantId> grants = versions.lease_grants();
    const auto grant = std::ranges::lower_bound(grants, LeaseGrantId{.lease = id, .grant_id = 1});
    if (grant == grants.end() || grant->lease != id) return std::nullopt;
    return LeaseRecord{.id = id, .grant_id = grant->grant_id};
  }
  const std::string key = LeaseKey(id);
  std::string bytes;
  ASSIGN_OR_RETURN(const bool found, versions.GetMeta(key, &bytes));
  if (!found) return std::nullopt;
  LeaseRecord lease;
  if (!DecodeLease(key, bytes, &lease)) return CorruptRecordError("lease", key);
  return lease;
}

absl::Status WalkDeletedKeys(const HistoryRecord& record,
                             absl::FunctionRef<bool(absl::string_view key)> visit) {
  for (ByteReader reader(record.keys); !reader.done();) {
    const absl::string_view key = reader.ReadBytes();
    if (!reader.ok()) return CorruptRecordError("deleted key list", record.upper);
    if (!visit(key)) break;
  }
  return absl::OkStatus();
}

absl::StatusOr<bool> FindOlderVersion(const Versions& versions, absl::string_view key,
                                      Position start, ReadBound read_bound, VersionLifetime* found,
                                      std::string* bytes) {
  Position position = start;
  while (true) {
    RETURN_IF_ERROR(versions.GetHistory(position, key, bytes));
    HistoryRecord record;
    if (!DecodeHistory(*bytes, &record)) {
      return CorruptRecordError("history record", HistoryKey(position, key));
    }
    if (record.skip_pointer >= read_bound) {
      position = record.skip_pointer;  // A shortcut to an older version, as in a skip list.
    } else if (record.replaced && record.replaced->version.position >= read_bound) {
      position = record.replaced->version.position;
    } else {
      if (record.replaced) *found = *record.replaced;
      return record.replaced.has_value();
    }
  }
}

absl::Status WalkLiveKeys(const Versions& versions, KeyRange range, const ReadOptions& options,
                          VersionVisitor visit) {
  if (!range.range_end.empty()) return WalkLiveKeysInSpan(versions, SpanOf(range), options, visit);
  std::string bytes;
  ASSIGN_OR_RETURN(const bool found, versions.GetNewest(range.key, &bytes));
  LiveKeyVisitor visitor(versions, options, visit);
  if (found) visitor(range.key, bytes, versions.buckets().DeletionsAt(range.key));
  return visitor.status();
}

absl::Status WalkLiveKeysInSpan(const Versions& versions, const Span& span,
                                const ReadOptions& options, VersionVisitor visit) {
  if (span.empty()) return absl::OkStatus();
  LiveKeyVisitor visitor(versions, options, visit);
  absl::Status status;
  versions.buckets().Visit(
      span.lower, span.upper, /*skip_dead_buckets=*/options.read_bound == kNewest,
      [&](const Buckets::Segment& segment) {
        status = versions.WalkNewest(segment.lower, segment.upper,
                                     [&](absl::string_view key, absl::string_view bytes) {
                                       return visitor(key, bytes, segment.deletions);
                                     });
        return status.ok() && !visitor.done();
      });
  return visitor.status().ok() ? status : visitor.status();
}

absl::Status WalkLiveKeysExcept(const Versions& versions, const Span& span,
                                const KeySet& empty_keys, VersionVisitor visit) {
  bool wants_more = true;
  for (auto gap = empty_keys.NextGap(span.lower); gap; gap = empty_keys.NextGap(gap->upper)) {
    const Span part = Intersect(*gap, span);
    RETURN_IF_ERROR(
        WalkLiveKeysInSpan(versions, part, {}, [&](absl::string_view key, const Version& version) {
          return wants_more = visit(key, version);
        }));
    if (!wants_more || part.upper == span.upper) break;
  }
  return absl::OkStatus();
}

namespace {

absl::StatusOr<int64_t> CountByWalking(const Versions& versions, const Span& span,
                                       ReadOptions options) {
  options.keys_suffice = true;
  int64_t count = 0;
  RETURN_IF_ERROR(
      WalkLiveKeysInSpan(versions, span, options, [&](absl::string_view, const Version&) {
        ++count;
        return true;
      }));
  return count;
}

// Returns the number of keys in `span` that were live at `read_bound`, minus the number that are
// live now. Returns nullopt if computing this would require examining more than `max_records`
// records.
absl::StatusOr<std::optional<int64_t>> CountDeltaSince(const Versions& versions, const Span& span,
                                                       ReadBound read_bound, int64_t max_records) {
  // Nearly every revision has a record, so one seek detects most histories that are too long. With
  // shards, revisions have gaps, so only the walk below can tell.
  bool is_too_long = false;
  if (versions.ownership() == nullptr) {
    RETURN_IF_ERROR(versions.WalkHistory({read_bound.revision + max_records, 0}, kNewest,
                                         [&](Position, absl::string_view, const HistoryRecord&) {
                                           is_too_long = true;
                                           return false;
                                         }));
  }
  if (is_too_long) return std::nullopt;
  int64_t examined_records = 0;
  int64_t delta = 0;
  absl::Status visit_status;
  const auto in_span = [&span](absl::string_view key) { return span.Contains(key); };
  const absl::Status status = versions.WalkHistory(
      read_bound, kNewest,
      [&](Position position, absl::string_view key, const HistoryRecord& record) {
        if (++examined_records > max_records) return false;
        if (record.kind == HistoryRecord::Kind::kDeleteRange) {
          const Span deleted_span = Intersect(span, {std::string(key), std::string(record.upper)});
          const absl::StatusOr<int64_t> count =
              CountByWalking(versions, deleted_span, {.read_bound = position});
          if (!count.ok()) {
            visit_status = count.status();
            return false;
          }
          delta += *count;
          examined_records += *count;
        } else if (record.kind == HistoryRecord::Kind::kDeleteKeys) {
          visit_status = WalkDeletedKeys(record, [&](absl::string_view deleted_key) {
            delta += in_span(deleted_key);
            ++examined_records;
            return true;
          });
          return visit_status.ok();
        } else if (in_span(key)) {
          const bool was_live = record.replaced && record.replaced->dead_since() == Position();
          const bool is_live = record.kind == HistoryRecord::Kind::kPut;
          delta += was_live - is_live;
        }
        return true;
      });
  if (!visit_status.ok()) return visit_status;
  if (!status.ok()) return status;
  if (examined_records > max_records) return std::nullopt;
  return delta;
}

absl::StatusOr<int64_t> CountNewest(const Versions& versions, const Span& span) {
  const Buckets::CoveredRange covered = versions.buckets().FindCoveredRange(span.lower, span.upper);
  int64_t count = covered.live_keys;
  for (const Span& edge : EdgesOf(span, covered)) {
    ASSIGN_OR_RETURN(const int64_t edge_count, CountByWalking(versions, edge, {}));
    count += edge_count;
  }
  return count;
}

// Returns a lower bound on the number of keys that are now live in `span`, without reading any.
int64_t EstimateCount(const Versions& versions, const Span& span) {
  return versions.buckets().FindCoveredRange(span.lower, span.upper).live_keys;
}

absl::StatusOr<int64_t> CountHistorical(const Versions& versions, const Span& span,
                                        ReadBound read_bound) {
  ASSIGN_OR_RETURN(const auto delta,
                   CountDeltaSince(versions, span, read_bound, EstimateCount(versions, span)));
  if (!delta) return CountByWalking(versions, span, {.read_bound = read_bound});
  ASSIGN_OR_RETURN(const int64_t count, CountNewest(versions, span));
  return count + *delta;
}

}  // namespace

absl::StatusOr<int64_t> CountLiveKeys(const Versions& versions, KeyRange range,
                                      ReadBound read_bound) {
  const Span span = SpanOf(range);
  if (span.empty()) return 0;
  if (read_bound == kNewest) return CountNewest(versions, span);
  HistoryCache* const cache = versions.history_cache();
  if (cache == nullptr) return CountHistorical(versions, span, read_bound);
  const std::optional<HistoryCache::Count> cached = cache->FindCount(read_bound, span);
  if (cached && cached->span.lower == span.lower) return cached->count;
  const Span gap = cached ? Span{cached->span.lower, span.lower} : Span();
  const bool should_subtract =
      cached && EstimateCount(versions, gap) <= EstimateCount(versions, span);
  ASSIGN_OR_RETURN(int64_t count,
                   CountHistorical(versions, should_subtract ? gap : span, read_bound));
  if (should_subtract) count = cached->count - count;
  cache->InsertCount({read_bound, span, count});
  return count;
}

}  // namespace synod::kv
