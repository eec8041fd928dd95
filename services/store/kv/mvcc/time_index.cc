#include "services/store/kv/mvcc/time_index.h"

#include <algorithm>
#include <cstdlib>
#include <string>
#include <utility>

#include "common/base/bytes.h"
#include "common/base/status_macros.h"
#include "services/store/kv/mvcc/write_set.h"

namespace synod::kv {
namespace {

constexpr absl::string_view kTimeMarkPrefix = "kv.time.";
// Compacted marks only date the live keys, so they may be this many times further apart.
constexpr double kCompactedMarkSpacing = 64;

std::string TimeMarkKey(Revision revision) {
  std::string key(kTimeMarkPrefix);
  AppendBigEndian(key, static_cast<uint64_t>(revision));
  return key;
}

bool DecodeTimeMark(absl::string_view key, absl::string_view bytes, TimeMark* mark) {
  key.remove_prefix(kTimeMarkPrefix.size());
  if (key.size() != sizeof(uint64_t)) return false;
  mark->revision = static_cast<Revision>(ReadBigEndian<uint64_t>(key));
  ByteReader reader(bytes);
  for (int64_t* field : {&mark->time_ms, &mark->start_revision, &mark->start_time_ms})
    *field = static_cast<int64_t>(reader.ReadFixed<uint64_t>());
  return reader.done();
}

}  // namespace

void UpdateTimeIndex(WriteSet& writes, const MarkTimeRequest& request) {
  for (const Revision revision : request.erased_revisions) writes.EraseMeta(TimeMarkKey(revision));
  const TimeMark& mark = request.mark;
  std::string bytes;
  for (const int64_t field : {mark.time_ms, mark.start_revision, mark.start_time_ms})
    AppendFixed(bytes, static_cast<uint64_t>(field));
  writes.PutMeta(TimeMarkKey(mark.revision), std::move(bytes));
}

absl::StatusOr<std::vector<TimeMark>> ListTimeMarks(const Versions& versions, Revision after,
                                                    Revision through, size_t limit) {
  std::vector<TimeMark> marks;
  after = std::max<Revision>(after, 0);
  if (after >= through || limit == 0) return marks;
  absl::Status status;
  const auto add = [&](absl::string_view key, absl::string_view bytes) {
    if (!DecodeTimeMark(key, bytes, &marks.emplace_back()))
      status = CorruptRecordError("time mark", key);
    return status.ok() && marks.size() < limit;
  };
  RETURN_IF_ERROR(versions.WalkMeta(TimeMarkKey(after + 1), TimeMarkKey(through) + '\0', add));
  RETURN_IF_ERROR(status);
  return marks;
}

absl::StatusOr<std::vector<TimeMark>> ListTimeMarksAround(const Versions& versions, Revision first,
                                                          Revision last) {
  std::vector<TimeMark> marks;
  // The engine iterates only forward, so this searches ever larger ranges before `first`.
  for (Revision through = first - 1; marks.empty() && through > 0;) {
    const Revision after = through - (first - through);
    ASSIGN_OR_RETURN(marks, ListTimeMarks(versions, after, through));
    through = after;
  }
  ASSIGN_OR_RETURN(const auto inner, ListTimeMarks(versions, first - 1, last - 1));
  ASSIGN_OR_RETURN(const auto next,
                   ListTimeMarks(versions, last - 1, kNewest.revision, /*limit=*/1));
  marks.insert(marks.end(), inner.begin(), inner.end());
  marks.insert(marks.end(), next.begin(), next.end());
  return marks;
}

absl::StatusOr<RevisionTime> FindRevisionTime(const Versions& versions, Revision revision) {
  ASSIGN_OR_RETURN(const auto next,
                   ListTimeMarks(versions, revision - 1, kNewest.revision, /*limit=*/1));
  if (!next.empty() && next[0].start_revision < revision) return RevisionTime{next[0].time_ms};
  ASSIGN_OR_RETURN(const auto earlier, ListTimeMarks(versions, 0, revision - 1, /*limit=*/1));
  if (earlier.empty()) return RevisionTime();
  return next.empty() ? RevisionTime{.is_recent = true} : RevisionTime{next[0].time_ms};
}

absl::StatusOr<HistoryMark> AdvanceHistoryMark(const Versions& versions, HistoryMark known) {
  ASSIGN_OR_RETURN(const auto marks, ListTimeMarks(versions, known.revision));
  for (const TimeMark& mark : marks)
    known = {mark.revision, std::max({known.time_ms, mark.time_ms, mark.start_time_ms})};
  return known;
}

absl::StatusOr<bool> WasRolledBack(const Versions& versions, HistoryMark known) {
  if (known.revision <= 0) return false;
  ASSIGN_OR_RETURN(const auto next,
                   ListTimeMarks(versions, known.revision - 1, kNewest.revision, /*limit=*/1));
  if (next.empty()) return true;
  const bool has_mark = next[0].revision == known.revision;
  if (has_mark && next[0].time_ms <= known.time_ms) return false;
  ASSIGN_OR_RETURN(const auto marks, ListTimeMarks(versions));
  // Marks are erased only from a full index, so a small index never had this mark.
  if (!has_mark && marks.size() < kMaxTimeMarks / 2) return true;
  // The mark may have been erased or repeated, which proves nothing. An observation of a lower
  // revision at a later time can come only from another history.
  return std::ranges::any_of(marks, [&](const TimeMark& mark) {
    return (mark.revision < known.revision && mark.time_ms > known.time_ms) ||
           (mark.start_revision < known.revision && mark.start_time_ms > known.time_ms);
  });
}

Revision RevisionReachedBy(absl::Span<const TimeMark> marks, int64_t time_ms, int64_t now_ms) {
  Revision revision = 0;
  for (const TimeMark& mark : marks) {
    if (mark.time_ms > now_ms) continue;
    if (mark.time_ms > time_ms) break;
    revision = mark.revision;
  }
  return revision;
}

Revision RevisionPossibleBy(absl::Span<const TimeMark> marks, int64_t time_ms, int64_t now_ms) {
  for (const TimeMark& mark : marks) {
    if (mark.time_ms > time_ms && mark.time_ms <= now_ms)
      return mark.start_time_ms >= time_ms ? mark.start_revision : mark.revision;
  }
  return kNewest.revision;
}

int64_t LastTimeAtRevision(absl::Span<const TimeMark> marks, Revision revision) {
  const auto next = std::ranges::upper_bound(marks, revision, {}, &TimeMark::revision);
  const int64_t previous_ms = next == marks.begin() ? 0 : (next - 1)->time_ms;
  // If a later mark has an earlier time, then `next` may come from a clock that was ahead.
  if (next != marks.end() && next->start_revision <= revision &&
      std::ranges::min_element(next, marks.end(), {}, &TimeMark::time_ms) == next) {
    // A leader's first observation may date from its startup.
    if (next->start_time_ms > previous_ms || previous_ms > next->time_ms)
      return next->start_time_ms;
  }
  return previous_ms;
}

std::vector<Revision> SelectMarksToErase(absl::Span<const TimeMark> marks, size_t max_marks,
                                         Revision compact_revision) {
  if (marks.size() <= max_marks) return {};
  const auto distance = [&](size_t a, size_t b) {
    return static_cast<double>(std::abs(marks[a].time_ms - marks[b].time_ms));
  };
  // The cost of erasing a mark is the resulting gap relative to its age. The marks at both ends of
  // an idle period therefore remain the longest.
  std::vector<std::pair<double, size_t>> candidates;
  for (size_t i = 1; i + 1 < marks.size(); ++i) {
    double cost = (distance(i - 1, i) + distance(i, i + 1)) / (1 + distance(i, marks.size() - 1));
    if (marks[i].revision < compact_revision) cost /= kCompactedMarkSpacing;
    candidates.emplace_back(cost, i);
  }
  std::ranges::sort(candidates);
  std::vector<bool> is_selected(marks.size());
  std::vector<Revision> revisions;
  for (const auto& [cost, i] : candidates) {
    if (is_selected[i - 1] || is_selected[i + 1]) continue;
    is_selected[i] = true;
    revisions.push_back(marks[i].revision);
    if (marks.size() - revisions.size() == max_marks) break;
  }
  return revisions;
}

}  // namespace synod::kv
