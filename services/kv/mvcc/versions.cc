#include "services/kv/mvcc/versions.h"

#include <algorithm>
#include <memory>
#include <optional>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "common/bytes.h"

namespace synod::kv {
namespace {

using storage::Column;

// What a version of an older state costs, in keys.
constexpr int64_t kKeysOfAnOldOne = 8;

// Follows `version` of `key`, which is not below `until`, back to the one before that. Every record
// reached is above the floor. False when there was none. `bytes` holds what `*found` points into.
absl::StatusOr<bool> StepBack(const Versions& versions, absl::string_view key, Position version,
                              Until until, Replaced* found, std::string* bytes) {
  Position position = version;
  while (true) {
    absl::Status status = versions.GetHistory(position, key, bytes);
    if (!status.ok()) return status;
    HistoryRecord record;
    if (!DecodeHistory(*bytes, &record)) {
      return DamagedRecord("history record", HistoryKey(position, key));
    }
    if (record.jump >= until) {
      position = record.jump;
    } else if (record.replaced && record.replaced->version.position >= until) {
      position = record.replaced->version.position;
    } else {
      if (record.replaced) *found = *record.replaced;
      return record.replaced.has_value();
    }
  }
}

// Looks at records of kCurrent and visits those keys that were live.
class LiveVisitor {
 public:
  LiveVisitor(const Versions& versions, const Reading& reading, VisitVersion visit)
      : versions_(versions), reading_(reading), visit_(visit) {}

  // False when the walk is over. `deletions`: of the key's bucket.
  bool operator()(absl::string_view key, absl::string_view bytes, const Deletions* deletions) {
    Newest newest;
    if (!DecodeNewest(bytes, &newest)) return Fail(DamagedRecord("version", key));
    Replaced then{newest.version, DeletedAfter(deletions, newest.version)};
    const Until until = reading_.until;
    // Whether the key was deleted by itself or with others depends on the replica's buckets.
    const bool changed_since = std::max(then.version.position, then.gone()) >= until;
    ended_ = changed_since && reading_.allowance != nullptr &&
             !reading_.allowance->Look(kKeysOfAnOldOne);
    if (ended_) return false;
    if (then.version.position >= until) {
      const absl::StatusOr<bool> found =
          StepBack(versions_, key, then.version.position, until, &then, &history_);
      if (!found.ok()) return Fail(found.status());
      if (!*found) return true;
    }
    const bool deleted = then.deleted != Position() && then.deleted < until;
    if (!then.version.live() || deleted) return true;
    if (reading_.fetch_values) {
      absl::Status fetched = FetchValue(versions_, key, &then.version, &value_);
      if (!fetched.ok()) return Fail(std::move(fetched));
    }
    ended_ = !visit_(key, then.version);
    return !ended_;
  }

  bool over() const { return ended_ || !status_.ok(); }
  const absl::Status& status() const { return status_; }

 private:
  bool Fail(absl::Status status) {
    status_ = std::move(status);
    return false;
  }

  const Versions& versions_;
  const Reading reading_;
  const VisitVersion visit_;
  std::string history_;
  std::string value_;
  bool ended_ = false;
  absl::Status status_;
};

}  // namespace

absl::Status DamagedRecord(absl::string_view what, absl::string_view key) {
  return absl::DataLossError(absl::StrCat("damaged ", what, " at ", absl::CHexEscape(key)));
}

absl::StatusOr<bool> EngineVersions::GetNewest(absl::string_view key, std::string* bytes) const {
  if (cached_.cache != nullptr && cached_.cache->Find(key, cached_.batch, bytes)) return true;
  return reader_.Get(Column::kCurrent, key, bytes);
}

absl::Status EngineVersions::WalkNewest(absl::string_view lower, absl::string_view upper,
                                        VisitBytes visit) const {
  return Walk(Column::kCurrent, lower, upper, visit);
}

absl::StatusOr<bool> EngineVersions::GetMeta(absl::string_view key, std::string* bytes) const {
  return reader_.Get(Column::kMeta, key, bytes);
}

absl::Status EngineVersions::WalkMeta(absl::string_view lower, absl::string_view upper,
                                      VisitBytes visit) const {
  return Walk(Column::kMeta, lower, upper, visit);
}

absl::Status EngineVersions::Walk(Column column, absl::string_view lower, absl::string_view upper,
                                  VisitBytes visit) const {
  const auto it = reader_.NewIterator(column, lower, upper);
  for (it->SeekToFirst(); it->Valid(); it->Next()) {
    if (!visit(it->key(), it->value())) return absl::OkStatus();
  }
  return it->status();
}

absl::Status EngineVersions::GetHistory(Position position, absl::string_view key,
                                        std::string* bytes) const {
  const std::string history_key = HistoryKey(position, key);
  absl::StatusOr<bool> found = reader_.Get(Column::kHistory, history_key, bytes);
  if (!found.ok()) return found.status();
  if (*found) return absl::OkStatus();
  if (position.revision <= dropped_.load()) {
    return absl::OutOfRangeError(absl::StrCat("revision ", position.revision, " was dropped"));
  }
  return DamagedRecord("history: no record", history_key);
}

absl::Status EngineVersions::GetValue(Position position, absl::string_view key,
                                      std::string* value) const {
  const std::string value_key = HistoryKey(position, key);
  const absl::StatusOr<bool> found = reader_.Get(Column::kValues, value_key, value);
  if (!found.ok()) return found.status();
  return *found ? absl::OkStatus() : DamagedRecord("version: no value", value_key);
}

absl::Status EngineVersions::WalkHistory(Position from, Position to, VisitHistory visit) const {
  const auto it = reader_.NewIterator(Column::kHistory, HistoryKey(from), HistoryKey(to));
  for (it->SeekToFirst(); it->Valid(); it->Next()) {
    Position position;
    absl::string_view key;
    HistoryRecord record;
    if (!DecodeHistoryKey(it->key(), &position, &key) || !DecodeHistory(it->value(), &record)) {
      return DamagedRecord("history record", it->key());
    }
    if (!visit(position, key, record)) break;
  }
  if (!it->status().ok()) return it->status();
  // Some of what it should have seen may have gone before it came there.
  if (dropped_.load() < from.revision) return absl::OkStatus();
  return absl::OutOfRangeError(absl::StrCat("revision ", from.revision, " was dropped"));
}

std::array<Span, 2> EdgesOf(const Span& span, const Buckets::Inside& inside) {
  const std::string lower(inside.lower);
  const std::string upper(inside.upper);
  // Buckets up to the end leave nothing behind them.
  const Span nothing{span.lower, span.lower};
  return {Span{span.lower, lower}, upper.empty() ? nothing : Span{upper, span.upper}};
}

absl::Status FetchValue(const Versions& versions, absl::string_view key, Version* version,
                        std::string* bytes) {
  if (version->apart == Position()) return absl::OkStatus();
  const absl::Status status = versions.GetValue(version->apart, key, bytes);
  version->value = *bytes;
  return status;
}

absl::StatusOr<std::optional<LeaseRecord>> ReadLease(const Versions& versions, int64_t id) {
  const std::string key = LeaseKey(id);
  std::string bytes;
  const absl::StatusOr<bool> found = versions.GetMeta(key, &bytes);
  if (!found.ok()) return found.status();
  if (!*found) return std::nullopt;
  LeaseRecord lease;
  if (!DecodeLease(key, bytes, &lease)) return DamagedRecord("lease", key);
  return lease;
}

absl::Status WalkDeletedKeys(const HistoryRecord& record,
                             absl::FunctionRef<bool(absl::string_view key)> visit) {
  for (ByteReader reader(record.keys); !reader.done();) {
    const absl::string_view key = reader.Bytes();
    if (!reader.ok()) return DamagedRecord("list of deleted keys", record.upper);
    if (!visit(key)) break;
  }
  return absl::OkStatus();
}

absl::Status WalkLive(const Versions& versions, KeyRange range, const Reading& reading,
                      VisitVersion visit) {
  if (!range.range_end.empty()) return WalkLiveIn(versions, SpanOf(range), reading, visit);
  std::string bytes;
  const absl::StatusOr<bool> found = versions.GetNewest(range.key, &bytes);
  if (!found.ok()) return found.status();
  LiveVisitor visitor(versions, reading, visit);
  if (*found) visitor(range.key, bytes, versions.buckets().DeletionsAt(range.key));
  return visitor.status();
}

absl::Status WalkLiveIn(const Versions& versions, const Span& span, const Reading& reading,
                        VisitVersion visit) {
  if (span.empty()) return absl::OkStatus();
  LiveVisitor visitor(versions, reading, visit);
  absl::Status status;
  versions.buckets().Visit(span.lower, span.upper, /*only_live=*/reading.until == kNewest,
                           [&](const Buckets::Stretch& stretch) {
                             status = versions.WalkNewest(
                                 stretch.lower, stretch.upper,
                                 [&](absl::string_view key, absl::string_view bytes) {
                                   return visitor(key, bytes, stretch.deletions);
                                 });
                             return status.ok() && !visitor.over();
                           });
  return visitor.status().ok() ? status : visitor.status();
}

namespace {

absl::StatusOr<int64_t> CountByWalking(const Versions& versions, const Span& span,
                                       const Reading& reading) {
  int64_t count = 0;
  const absl::Status status =
      WalkLiveIn(versions, span, reading, [&](absl::string_view, const Version&) {
        ++count;
        return reading.allowance == nullptr || reading.allowance->Look(1);
      });
  if (!status.ok()) return status;
  return count;
}

// How many more keys of `span` were live at `until` than are now. Nothing when that takes a look at
// more than `most_records`.
absl::StatusOr<std::optional<int64_t>> CountUndone(const Versions& versions, const Span& span,
                                                   Until until, int64_t most_records) {
  int64_t records = 0;
  int64_t more = 0;
  absl::Status failure;
  const auto in_span = [&span](absl::string_view key) {
    return key >= span.lower && (span.upper.empty() || key < span.upper);
  };
  const absl::Status status = versions.WalkHistory(
      until, kNewest, [&](Position position, absl::string_view key, const HistoryRecord& record) {
        if (++records > most_records) return false;
        if (record.kind == HistoryRecord::Kind::kDeleteRange) {
          const Span deleted = Common(span, {std::string(key), std::string(record.upper)});
          const absl::StatusOr<int64_t> count =
              CountByWalking(versions, deleted, {.until = position});
          if (!count.ok()) {
            failure = count.status();
            return false;
          }
          more += *count;
          records += *count;
        } else if (record.kind == HistoryRecord::Kind::kDeleteKeys) {
          failure = WalkDeletedKeys(record, [&](absl::string_view deleted) {
            more += in_span(deleted);
            ++records;
            return true;
          });
          return failure.ok();
        } else if (in_span(key)) {
          const bool was_live = record.replaced && record.replaced->gone() == Position();
          const bool is_live = record.kind == HistoryRecord::Kind::kPut;
          more += was_live - is_live;
        }
        return true;
      });
  if (!failure.ok()) return failure;
  if (!status.ok()) return status;
  if (records > most_records) return std::nullopt;
  return more;
}

}  // namespace

absl::StatusOr<int64_t> CountLive(const Versions& versions, KeyRange range, Until until,
                                  Allowance& allowance) {
  const Span span = SpanOf(range);
  if (span.empty()) return 0;
  // What follows costs more or less with how buckets and history were written, and replicas must
  // pay alike.
  if (until != kNewest && allowance.limited()) {
    return CountByWalking(versions, span, {.until = until, .allowance = &allowance});
  }
  const Buckets::Inside inside = versions.buckets().FindInside(span.lower, span.upper);
  int64_t count = inside.live;
  for (const Span& edge : EdgesOf(span, inside)) {
    const absl::StatusOr<int64_t> live = CountByWalking(versions, edge, {});
    if (!live.ok()) return live;
    count += *live;
  }
  if (until == kNewest) return count;
  const auto undone = CountUndone(versions, span, until, inside.live);
  if (!undone.ok()) return undone.status();
  return *undone ? count + **undone : CountByWalking(versions, span, {.until = until});
}

}  // namespace synod::kv
