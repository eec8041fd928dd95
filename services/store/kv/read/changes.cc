#include "services/store/kv/read/changes.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "services/store/kv/mvcc/versions.h"

namespace synod::kv {
namespace {

using Interest = ChangeReader::Interest;

class ChangeWalker {  // Turns history records (mvcc/format.h) into changes for a ChangeReader.
 public:
  ChangeWalker(const Versions& versions, const ChangeCursor& from, Revision compact_revision,
               ChangeReader& reader)
      : versions_(versions), from_(from), compact_revision_(compact_revision), reader_(reader) {}

  // Reports the changes in one history record. `position` is the record's revision and sub-revision
  // (see mvcc/format.h). Returns false to end the walk. In that case, either stopped() is true or
  // status() is an error.
  bool Visit(Position position, absl::string_view key, const HistoryRecord& record) {
    if (record.kind == HistoryRecord::Kind::kDeleteRange) {
      return VisitDeletedRange(position, key, record.upper);
    }
    if (record.kind == HistoryRecord::Kind::kDeleteKeys)
      return VisitDeletedKeys(position, key, record);
    if (position == from_.position && key < from_.key) return true;
    const Interest interest =
        reader_.InterestIn(position.revision, key, record.kind == HistoryRecord::Kind::kDelete);
    if (interest == Interest::kNone) return true;
    if (interest == Interest::kStop) return StopAt(position, key);
    Change change;
    if (record.kind == HistoryRecord::Kind::kDelete) {
      change = MakeDeletion(position, key);
    } else if (KeepsValue(position, record) && !reader_.WantsKeptValues()) {
      change = {.version = *record.written, .is_value_omitted = true};
      change.version.position = position;
      change.kv = ViewOf(key, change.version);
    } else if (!ReadPut(position, key, record, change)) {
      return status_.ok() || SkipLostValue(key);
    }
    if (interest == Interest::kChangeWithPrevKv && record.replaced &&
        record.replaced->dead_since() == Position()) {  // The key was live until this change.
      ReadPrevKv(position, key, record.replaced->version, change);
    }
    return Emit(change);
  }

  bool stopped() const { return end_cursor_.has_value(); }
  ChangeCursor TakeEndCursor() { return *std::move(end_cursor_); }
  const absl::Status& status() const { return status_; }

 private:
  static Change MakeDeletion(Position position, absl::string_view key) {
    return {.deleted = true,
            .kv = {.key = key, .mod_revision = position.revision},
            .version = {.position = position}};
  }

  // A put with `ignore_value` refers to the stored value instead of copying it.
  static bool KeepsValue(Position position, const HistoryRecord& put) {
    return put.replaced && !put.written->value_address.empty() &&
           put.written->value_address == put.replaced->version.value_address &&
           put.replaced->version.mod_revision() < position.revision;
  }

  // Moves the value of `version` to `buffer`, and returns a view of the result.
  static KeyValueView Retain(absl::string_view key, Version& version, std::string& buffer) {
    version.value = buffer.assign(version.value.data(), version.value.size());
    return ViewOf(key, version);
  }

  // Visits the keys in the range that were live immediately before the range was deleted.
  bool VisitDeletedRange(Position position, absl::string_view lower, absl::string_view upper) {
    Span span = Intersect({std::string(lower), std::string(upper)}, reader_.KeysOfInterest());
    if (position == from_.position) span.lower = std::max(span.lower, from_.key);
    if (span.empty() || !reader_.WantsBulkDelete(position.revision, span.lower, span.upper))
      return true;
    if (position.revision <= compact_revision_) return Fail(CompactedError(position.revision));
    do {
      if (reader_.StopsBeforeBucket()) return StopAt(position, span.lower);
      const Span bucket = Intersect(span, versions_.buckets().SpanAt(span.lower));
      if (!VisitDeletedBucket(position, bucket)) return false;
      span.lower = bucket.upper;
    } while (span.lower != span.upper);
    return true;
  }

  bool VisitDeletedBucket(Position position, const Span& span) {
    const absl::Status status = WalkLiveKeysInSpan(
        versions_, span, {.read_bound = position},
        [&](absl::string_view key, const Version& version) {
          const Interest interest = reader_.InterestIn(position.revision, key, /*is_delete=*/true);
          if (interest == Interest::kNone) return true;
          if (interest == Interest::kStop) return StopAt(position, key);
          Change change = MakeDeletion(position, key);
          if (interest == Interest::kChangeWithPrevKv) ReadPrevKv(position, key, version, change);
          return Emit(change);
        });
    if (!status.ok()) return Fail(status);
    return !stopped() && status_.ok();
  }

  // Visits one batch of the keys that were deleted when a lease was revoked. Unlike the record of a
  // deleted range, this record lists its keys explicitly. The keys can therefore be reported even
  // at the compaction revision.
  bool VisitDeletedKeys(Position position, absl::string_view lower, const HistoryRecord& record) {
    if (position == from_.position) lower = std::max<absl::string_view>(lower, from_.key);
    if (lower >= record.upper) return true;
    const bool is_after_compaction = position.revision > compact_revision_;
    if (is_after_compaction && !reader_.WantsBulkDelete(position.revision, lower, record.upper))
      return true;
    const absl::Status status = WalkDeletedKeys(record, [&](absl::string_view key) {
      const Interest interest =
          key < lower ? Interest::kNone
                      : reader_.InterestIn(position.revision, key, /*is_delete=*/true);
      if (interest == Interest::kNone) return true;
      if (interest == Interest::kStop) return StopAt(position, key);
      Change change = MakeDeletion(position, key);
      if (interest == Interest::kChangeWithPrevKv && is_after_compaction) {
        ReadPrevKvBeforeRevision(position.revision, key, change);
      }
      return Emit(change);
    });
    if (!status.ok()) return Fail(status);
    return !stopped() && status_.ok();
  }

  // Reads the version that the put at `position` wrote. Returns false if there is no event to
  // report or if an error occurs; the error is stored in status_. At the compaction revision, a put
  // is reported only if it was the last change to the key in that revision.
  bool ReadPut(Position position, absl::string_view key, const HistoryRecord& record,
               Change& change) {
    if (position.revision != compact_revision_) {
      Version& version = change.version = *record.written;
      version.position = position;
      const absl::Status status = FetchNewValue(key, version);
      if (status.ok()) {
        change.kv = ViewOf(key, version);
        return true;
      }
      // Garbage collection does not maintain the addresses in compacted history.
      if (position.revision > compact_revision_) return Fail(status);
    }
    return LookUpPut(position, key, change);
  }

  // Like ValueReader::Fetch(), but lets the reader decide whether to wait for a repair.
  absl::Status Fetch(ValueReader& values, absl::string_view key, Version& version) {
    absl::Status status = values.FetchLocal(&version);
    if (!absl::IsDataLoss(status)) return status;
    if (reader_.WaitsForRepair()) return values.Fetch(key, &version);
    return LostValueError({{std::string(key), version.position}, version.value_address, status});
  }

  // A value in compacted history may have been garbage-collected, which is not damage.
  absl::Status FetchNewValue(absl::string_view key, Version& version) {
    if (!wants_values_) return absl::OkStatus();
    return version.mod_revision() < compact_revision_ ? new_values_.FetchLocal(&version)
                                                      : Fetch(new_values_, key, version);
  }

  // Like ReadPut(), but finds the version through the key's newer versions.
  bool LookUpPut(Position position, absl::string_view key, Change& change) {
    const ReadBound read_bound = position.revision == compact_revision_
                                     ? ReadBoundAfter(position.revision)
                                     : ReadBound{position.revision, position.sub + 1};
    bool found = false;
    absl::Status status;
    const auto read = [&](absl::string_view, Version version) {
      found = version.position == position;
      if (found) status = FetchNewValue(key, version);
      if (!found || !status.ok()) return true;
      change.kv = Retain(key, version, value_);
      change.version = version;
      return true;
    };
    status.Update(WalkLiveKeys(versions_, {key, {}}, {.read_bound = read_bound}, read));
    if (status.ok() && (found || position.revision == compact_revision_)) return found;
    // The version has been garbage-collected.
    if (position.revision < compact_revision_) return Fail(CompactedError(position.revision));
    return Fail(status.ok() ? CorruptRecordError("history record (missing version)", key) : status);
  }

  // Sets `change.prev_kv`. `replaced` is the version that was live until this change. If `replaced`
  // and this change have the same revision, `prev_kv` is instead set to the version that was live
  // before that revision.
  void ReadPrevKv(Position position, absl::string_view key, const Version& replaced,
                  Change& change) {
    if (position.revision <= compact_revision_) return;
    Version previous = replaced;
    if (replaced.mod_revision() < position.revision) {
      status_ = Fetch(old_values_, key, previous);
      if (status_.ok()) change.prev_kv = ViewOf(key, previous);
      return;
    }
    ReadPrevKvBeforeRevision(position.revision, key, change);
  }

  void ReadPrevKvBeforeRevision(Revision revision, absl::string_view key, Change& change) {
    const auto read = [&](absl::string_view, Version version) {
      status_ = Fetch(old_values_, key, version);
      if (status_.ok()) change.prev_kv = Retain(key, version, prev_value_);
      return true;
    };
    status_.Update(
        WalkLiveKeys(versions_, {key, {}}, {.read_bound = ReadBoundAfter(revision - 1)}, read));
  }

  bool Emit(const Change& change) {
    if (status_.ok()) reader_.OnChange(change);
    return status_.ok() || SkipLostValue(change.kv.key);
  }
  bool SkipLostValue(absl::string_view key) {
    if (IsLostValue(status_) && reader_.OnLostValue(key)) status_ = absl::OkStatus();
    return status_.ok();
  }
  bool StopAt(Position position, absl::string_view key) {
    end_cursor_ = ChangeCursor{position, std::string(key)};
    return false;
  }
  bool Fail(absl::Status status) {
    status_ = std::move(status);
    return false;
  }
  static absl::Status CompactedError(Revision revision) {
    return absl::OutOfRangeError(absl::StrCat("revision ", revision, " was compacted"));
  }

  const Versions& versions_;
  const ChangeCursor& from_;
  const Revision compact_revision_;
  ChangeReader& reader_;
  const bool wants_values_ = reader_.WantsValues();
  ValueReader new_values_{versions_};
  ValueReader old_values_{versions_};  // separate, so that new values are read sequentially
  std::optional<ChangeCursor> end_cursor_;
  absl::Status status_;
  // Storage for the values of the current change, if they were looked up by key.
  std::string value_;
  std::string prev_value_;
};

}  // namespace

absl::StatusOr<ChangeCursor> WalkChanges(const Versions& versions, const ChangeCursor& from,
                                         Revision last_revision, Revision compact_revision,
                                         ChangeReader& reader) {
  ChangeWalker walker(versions, from, compact_revision, reader);
  const absl::Status status = versions.WalkHistory(
      {from.position.revision, from.position.sub}, ReadBoundAfter(last_revision),
      [&](Position position, absl::string_view key, const HistoryRecord& record) {
        return walker.Visit(position, key, record);
      });
  if (!walker.status().ok()) return walker.status();
  if (!status.ok()) return status;
  if (walker.stopped()) return walker.TakeEndCursor();
  return ChangeCursor{{last_revision + 1, 0}, {}};
}

}  // namespace synod::kv
