#include "services/kv/changes.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "services/kv/mvcc/format.h"
#include "services/kv/mvcc/versions.h"

namespace synod::kv {
namespace {

using Interest = ChangeReader::Interest;

class ChangeWalk {
 public:
  ChangeWalk(const Versions& versions, const ChangePlace& from, Revision floor,
             ChangeReader& reader)
      : versions_(versions), from_(from), floor_(floor), reader_(reader) {}

  // False when the walk is over: ended() or not status().ok().
  bool Visit(Position position, absl::string_view key, const HistoryRecord& record) {
    if (record.kind == HistoryRecord::Kind::kDeleteRange) {
      return VisitMany(position, key, record.upper);
    }
    if (record.kind == HistoryRecord::Kind::kDeleteKeys) return VisitListed(position, key, record);
    if (position == from_.position && key < from_.key) return true;
    const Interest interest = reader_.Ask(position.revision, key);
    if (interest == Interest::kNone) return true;
    if (interest == Interest::kEnd) return End(position, key);
    Change change;
    if (record.kind == HistoryRecord::Kind::kDelete) {
      change = Deleted(position, key);
    } else if (!ReadPut(position, key, change)) {
      return status_.ok();
    }
    if (interest == Interest::kWithPrevious && record.replaced &&
        record.replaced->gone() == Position()) {
      ReadPrevious(position, key, record.replaced->version, change);
    }
    return Tell(std::move(change));
  }

  bool ended() const { return end_.has_value(); }
  ChangePlace TakeEnd() { return *std::move(end_); }
  const absl::Status& status() const { return status_; }

 private:
  static Change Deleted(Position position, absl::string_view key) {
    return {.deleted = true, .kv = {.key = std::string(key), .mod_revision = position.revision}};
  }

  // The keys as they were just before they went.
  bool VisitMany(Position position, absl::string_view lower, absl::string_view upper) {
    Span span{std::string(lower), std::string(upper)};
    if (position == from_.position) span.lower = std::max(span.lower, from_.key);
    if (span.empty() || !reader_.AskMany(position.revision, span.lower, span.upper)) return true;
    if (position.revision <= floor_) return Fail(Gone(position.revision));
    const absl::Status status = WalkLiveIn(
        versions_, span, {.until = position}, [&](absl::string_view key, const Version& version) {
          const Interest interest = reader_.Ask(position.revision, key);
          if (interest == Interest::kNone) return true;
          if (interest == Interest::kEnd) return End(position, key);
          Change change = Deleted(position, key);
          if (interest == Interest::kWithPrevious) ReadPrevious(position, key, version, change);
          return Tell(std::move(change));
        });
    if (!status.ok()) return Fail(status);
    return !ended() && status_.ok();
  }

  // Visits one page of the keys of a revoked lease. Unlike a deleted range, the list is still
  // readable at the compaction floor.
  bool VisitListed(Position position, absl::string_view lower, const HistoryRecord& record) {
    if (position == from_.position) lower = std::max<absl::string_view>(lower, from_.key);
    if (lower >= record.upper) return true;
    const bool above_floor = position.revision > floor_;
    if (above_floor && !reader_.AskMany(position.revision, lower, record.upper)) return true;
    const absl::Status status = WalkDeletedKeys(record, [&](absl::string_view key) {
      const Interest interest = key < lower ? Interest::kNone : reader_.Ask(position.revision, key);
      if (interest == Interest::kNone) return true;
      if (interest == Interest::kEnd) return End(position, key);
      Change change = Deleted(position, key);
      if (interest == Interest::kWithPrevious && above_floor) {
        ReadBeforeRevision(position.revision, key, change);
      }
      return Tell(std::move(change));
    });
    if (!status.ok()) return Fail(status);
    return !ended() && status_.ok();
  }

  // False when there is nothing to tell, or status_ says why not. The version is what a read finds
  // that sees all up to the put. Of the floor's own revision only its end is readable.
  bool ReadPut(Position position, absl::string_view key, Change& change) {
    const Until until = position.revision == floor_ ? After(position.revision)
                                                    : Until{position.revision, position.sub + 1};
    bool found = false;
    const absl::Status status =
        WalkLive(versions_, {key, {}}, {.until = until, .fetch_values = true},
                 [&](absl::string_view, const Version& version) {
                   found = version.position == position;
                   if (found) change.kv = ToKeyValue(key, version);
                   return true;
                 });
    if (status.ok() && (found || position.revision == floor_)) return found;
    // A sweep has been there.
    if (position.revision < floor_) return Fail(Gone(position.revision));
    return Fail(status.ok() ? DamagedRecord("history: no version", key) : status);
  }

  // `replaced` was live until the change; it may be of the same command.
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

  bool Tell(Change change) {
    if (status_.ok()) reader_.Take(std::move(change));
    return status_.ok();
  }
  bool End(Position position, absl::string_view key) {
    end_ = ChangePlace{position, std::string(key)};
    return false;
  }
  bool Fail(absl::Status status) {
    status_ = std::move(status);
    return false;
  }
  static absl::Status Gone(Revision revision) {
    return absl::OutOfRangeError(absl::StrCat("revision ", revision, " was compacted"));
  }

  const Versions& versions_;
  const ChangePlace& from_;
  const Revision floor_;
  ChangeReader& reader_;
  std::optional<ChangePlace> end_;
  absl::Status status_;
};

}  // namespace

absl::StatusOr<ChangePlace> WalkChanges(const Versions& versions, const ChangePlace& from,
                                        Revision last, Revision floor, ChangeReader& reader) {
  ChangeWalk walk(versions, from, floor, reader);
  const absl::Status status = versions.WalkHistory(
      {from.position.revision, from.position.sub}, After(last),
      [&](Position position, absl::string_view key, const HistoryRecord& record) {
        return walk.Visit(position, key, record);
      });
  if (!walk.status().ok()) return walk.status();
  if (!status.ok()) return status;
  if (walk.ended()) return walk.TakeEnd();
  return ChangePlace{{last + 1, 0}, {}};
}

}  // namespace synod::kv
