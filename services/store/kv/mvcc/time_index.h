// A sparse index between revisions and wall-clock times. See "Time index" in
// docs/internals/storage.md.
//
// Each mark (TimeMark in model/types.h) holds independently of the others, so any mark may be lost,
// delayed or erased. Marks are ordered by revision. Their times ascend unless a clock has jumped.
// All times are Unix milliseconds.
//
// Thread safety: stateless. See versions.h for the status codes.
#ifndef SYNOD_SERVICES_STORE_KV_MVCC_TIME_INDEX_H_
#define SYNOD_SERVICES_STORE_KV_MVCC_TIME_INDEX_H_

#include <cstddef>
#include <cstdint>
#include <limits>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/types/span.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/mvcc/versions.h"

namespace synod::kv {

class WriteSet;

// Marks are erased only to reduce the index to about this size.
inline constexpr size_t kMaxTimeMarks = 16384;

// Applies `request`. Reads nothing, so damage to the index cannot stop the state machine.
void UpdateTimeIndex(WriteSet& writes, const MarkTimeRequest& request);

// Returns the first `limit` marks with revisions in (after, through], in ascending order.
absl::StatusOr<std::vector<TimeMark>> ListTimeMarks(
    const Versions& versions, Revision after = 0,
    Revision through = std::numeric_limits<Revision>::max(),
    size_t limit = std::numeric_limits<size_t>::max());

// Returns the last mark before `first`, and all later ones through the first that covers `last`.
// May also return earlier marks.
absl::StatusOr<std::vector<TimeMark>> ListTimeMarksAround(const Versions& versions, Revision first,
                                                          Revision last);

struct RevisionTime {
  int64_t time_ms = 0;     // The store had reached the revision by this time. Zero if unknown.
  bool is_recent = false;  // The time is unknown because the revision has no mark yet.
};
// Looks up the time of `revision`, which is unknown if the revision is older than the index.
absl::StatusOr<RevisionTime> FindRevisionTime(const Versions& versions, Revision revision);

// Identifies a history by the revision of a mark, and the latest time in the marks up to that one.
// The default value is part of every history.
struct HistoryMark {
  Revision revision = 0;
  int64_t time_ms = 0;
};
// Extends `known` to the newest mark.
absl::StatusOr<HistoryMark> AdvanceHistoryMark(const Versions& versions, HistoryMark known);
// Returns true if the index contradicts `known`, which must come from an earlier view. Neither
// compaction, nor the erasing of marks, nor a wrong clock causes a contradiction.
absl::StatusOr<bool> WasRolledBack(const Versions& versions, HistoryMark known);

// In the remaining functions, `marks` is the whole index unless stated otherwise.

// Returns the highest revision that the store is known to have reached by `time_ms`, or 0 if there
// is none. If a clock has passed that time twice, the first pass counts. Ignores the marks after
// `now_ms`, which come from a clock that was ahead.
Revision RevisionReachedBy(absl::Span<const TimeMark> marks, int64_t time_ms, int64_t now_ms);

// Returns the highest revision that the store may have reached by `time_ms`, or the maximum value
// if no later mark exists. Treats clocks like RevisionReachedBy().
Revision RevisionPossibleBy(absl::Span<const TimeMark> marks, int64_t time_ms, int64_t now_ms);

// Returns the last time at which the store is known not to have passed `revision`, or 0. The marks
// around `revision` suffice, but later ones can reveal a clock that was ahead.
int64_t LastTimeAtRevision(absl::Span<const TimeMark> marks, Revision revision);

// Returns the revisions of the marks to erase so that `max_marks` remain. Prefers marks that are
// old, compacted or close to both neighbors. Selects neither the first mark, nor the last, nor two
// adjacent ones, so a large excess takes several rounds.
std::vector<Revision> SelectMarksToErase(absl::Span<const TimeMark> marks, size_t max_marks,
                                         Revision compact_revision);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_MVCC_TIME_INDEX_H_
