#include "services/kv/read/changes.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "services/kv/mvcc/format.h"
#include "services/kv/mvcc/versions.h"

namespace synod::kv {
namespace {

using Interest = ChangeReader::Interest;

class ChangeWalker {
 public:
  ChangeWalker(const Versions& versions, const ChangeCursor& from, Revision floor,
               ChangeReader& reader)
      : versions_(versions), from_(from), floor_(floor), reader_(reader) {}

  // Returns false if the walk is over, in which case stopped() is true or status() is an error.
  bool Visit(Position position, absl::string_view key, const HistoryRecord& record) {
    if (record.kind == HistoryRecord::Kind::kDeleteRange) {
      return VisitDeletedRange(position, key, record.upper);
    }
    if (record.kind == HistoryRecord::Kind::kDeleteKeys)
      return VisitDeletedKeys(position, key, record);
    if (position == from_.position && key < from_.key) return true;
    const Interest interest = reader_.InterestIn(position.revision, key);
    if (interest == Interest::kNone) return true;
    if (interest == Interest::kStop) return StopAt(position, key);
    Change change;
    if (record.kind == HistoryRecord::Kind::kDelete) {
      change = MakeDeletion(position, key);
    } else if (!ReadPut(position, key, change)) {
      return status_.ok();
    }
    if (interest == Interest::kWithPrevious && record.replaced &&
        record.replaced->dead_since() == Position()) {
      ReadPrevious(position, key, record.replaced->version, change);
    }
    return Emit(std::move(change));
  }

  bool stopped() const { return end_.has_value(); }
  ChangeCursor TakeEnd() { return *std::move(end_); }
  const absl::Status& status() const { return status_; }

 private:
  static Change MakeDeletion(Position position, absl::string_view key) {
    return {.deleted = true, .kv = {.key = std::string(key), .mod_revision = position.revision}};
  }

  // Visits the keys that were live immediately before the delete.
  bool VisitDeletedRange(Position position, absl::string_view lower, absl::string_view upper) {
    Span span{std::string(lower), std::string(upper)};
    if (position == from_.position) span.lower = std::max(span.lower, from_.key);
    if (span.empty() || !reader_.WantsBulkDelete(position.revision, span.lower, span.upper))
      return true;
    if (position.revision <= floor_) return Fail(CompactedError(position.revision));
    const absl::Status status = WalkLiveIn(
        versions_, span, {.until = position}, [&](absl::string_view key, const Version& version) {
          const Interest interest = reader_.InterestIn(position.revision, key);
          if (interest == Interest::kNone) return true;
          if (interest == Interest::kStop) return StopAt(position, key);
          Change change = MakeDeletion(position, key);
          if (interest == Interest::kWithPrevious) ReadPrevious(position, key, version, change);
          return Emit(std::move(change));
        });
    if (!status.ok()) return Fail(status);
    return !stopped() && status_.ok();
  }

  // Visits one page of the keys of a revoked lease. Unlike a deleted range, the list is still
  // readable at the compaction floor.
  bool VisitDeletedKeys(Position position, absl::string_view lower, const HistoryRecord& record) {
    if (position == from_.position) lower = std::max<absl::string_view>(lower, from_.key);
    if (lower >= record.upper) return true;
    const bool above_floor = position.revision > floor_;
    if (above_floor && !reader_.WantsBulkDelete(position.revision, lower, record.upper))
      return true;
    const absl::Status status = WalkDeletedKeys(record, [&](absl::string_view key) {
      const Interest interest =
          key < lower ? Interest::kNone : reader_.InterestIn(position.revision, key);
      if (interest == Interest::kNone) return true;
      if (interest == Interest::kStop) return StopAt(position, key);
      Change change = MakeDeletion(position, key);
      if (interest == Interest::kWithPrevious && above_floor) {
        ReadBeforeRevision(position.revision, key, change);
      }
      return Emit(std::move(change));
    });
    if (!status.ok()) return Fail(status);
    return !stopped() && status_.ok();
  }

  // Reads the version that the put at `position` wrote. Returns false if there is no event to
  // report, or on an error, which is stored in status_. For the revision at the compaction floor,
  // only the final state is readable.
  bool ReadPut(Position position, absl::string_view key, Change& change) {
    const ReadBound until = position.revision == floor_
                                ? After(position.revision)
                                : ReadBound{position.revision, position.sub + 1};
    bool found = false;
    const absl::Status status =
        WalkLive(versions_, {key, {}}, {.until = until, .fetch_values = true},
                 [&](absl::string_view, const Version& version) {
                   found = version.position == position;
                   if (found) change.kv = ToKeyValue(key, version);
                   return true;
                 });
    if (status.ok() && (found || position.revision == floor_)) return found;
    // The version has been swept.
    if (position.revision < floor_) return Fail(CompactedError(position.revision));
    return Fail(status.ok() ? CorruptRecordError("history record (missing version)", key) : status);
  }

  // Sets `change.previous`. `replaced` was live until this change, and may have been written by the
  // same command.
  void ReadPrevious(Position position, absl::string_view key, const Version& replaced,
                    Change& change) {
    if (position.revision <= floor_) return;
    std::string value;
    Version previous = replaced;
    if (replaced.mod_revision() < position.revision) {
      status_ = FetchValue(versions_, key, &previous, &value);
      if (status_.ok()) change.previous = ToKeyValue(key, previous);
      return;
    }
    ReadBeforeRevision(position.revision, key, change);
  }

  void ReadBeforeRevision(Revision revision, absl::string_view key, Change& change) {
    status_ = WalkLive(versions_, {key, {}}, {.until = After(revision - 1), .fetch_values = true},
                       [&](absl::string_view, const Version& version) {
                         change.previous = ToKeyValue(key, version);
                         return true;
                       });
  }

  bool Emit(Change change) {
    if (status_.ok()) reader_.OnChange(std::move(change));
    return status_.ok();
  }
  bool StopAt(Position position, absl::string_view key) {
    end_ = ChangeCursor{position, std::string(key)};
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
  const Revision floor_;
  ChangeReader& reader_;
  std::optional<ChangeCursor> end_;
  absl::Status status_;
};

}  // namespace

absl::StatusOr<ChangeCursor> WalkChanges(const Versions& versions, const ChangeCursor& from,
                                         Revision last, Revision floor, ChangeReader& reader) {
  ChangeWalker walker(versions, from, floor, reader);
  const absl::Status status = versions.WalkHistory(
      {from.position.revision, from.position.sub}, After(last),
      [&](Position position, absl::string_view key, const HistoryRecord& record) {
        return walker.Visit(position, key, record);
      });
  if (!walker.status().ok()) return walker.status();
  if (!status.ok()) return status;
  if (walker.stopped()) return walker.TakeEnd();
  return ChangeCursor{{last + 1, 0}, {}};
}

}  // namespace synod::kv
