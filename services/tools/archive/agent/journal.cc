#include "services/tools/archive/agent/journal.h"

#include <algorithm>
#include <utility>

#include "common/base/status_macros.h"
#include "services/tools/archive/object_io.h"

namespace synod::archive {

Progress Journal::progress() const {
  absl::MutexLock lock(&mutex_);
  return progress_;
}

void Journal::BeginChain(ClusterUuid cluster, kv::Revision revision) {
  absl::MutexLock lock(&mutex_);
  progress_.cluster = cluster;
  ++progress_.chain;
  progress_.uploaded = {revision, 0};
  progress_.last_segment.reset();
  progress_.has_base = false;
  progress_.history_mark = {};
  needs_new_run_ = true;
}

void Journal::BeginRun(kv::Revision revision) {
  absl::MutexLock lock(&mutex_);
  if (!segments_.empty()) segments_.back().is_closed = true;
  next_segment_ = {.cluster = progress_.cluster,
                   .series = environment_.NewSeriesId(),
                   .from_revision = revision};
  needs_new_run_ = false;
}

void Journal::Append(Batch batch) {
  absl::MutexLock lock(&mutex_);
  if (segments_.empty() || segments_.back().is_closed ||
      segments_.back().records.size() + batch.records.size() > environment_.options.object_bytes) {
    segments_.push_back({next_segment_, progress_.chain, environment_.clock.Monotonic()});
    ++next_segment_.index;
  }
  Segment& segment = segments_.back();
  progress_.buffered_bytes += batch.records.size();
  if (segment.records.empty()) {
    segment.records = std::move(batch.records);
  } else {
    segment.records += batch.records;
  }
  segment.history_mark = progress_.history_mark = batch.history_mark;
  segment.has_changes |= batch.has_changes;
  Object& object = segment.object;
  object.bytes = std::ssize(segment.records);
  object.to_revision = next_segment_.from_revision = batch.to_revision;
  if (object.first_ms == 0) object.first_ms = batch.first_ms;
  object.last_ms = std::max(object.last_ms, batch.last_ms);
  // If only time marks await their upload, the archive already has the current state. Without this
  // step, an idle cluster would appear to lag.
  if (std::ranges::none_of(segments_, &Segment::has_changes))
    AdvanceTo({object.to_revision, object.last_ms});
}

bool Journal::needs_new_run() const {
  absl::MutexLock lock(&mutex_);
  return needs_new_run_;
}

void Journal::RequestNewRun() {
  absl::MutexLock lock(&mutex_);
  needs_new_run_ = true;
  progress_.last_segment.reset();
}

void Journal::SetHasBase(int64_t chain, bool has_base) {
  absl::MutexLock lock(&mutex_);
  if (chain != progress_.chain) return;
  progress_.has_base = has_base;
  AdvanceTo(progress_.uploaded);
}

void Journal::AdvanceTo(Mark mark) {
  progress_.uploaded.revision = mark.revision;
  if (mark.time_ms != 0) progress_.uploaded.time_ms = mark.time_ms;
  if (progress_.has_base && progress_.uploaded.time_ms != 0)
    progress_.restorable = progress_.uploaded;
}

const Journal::Segment* Journal::CloseDueSegment(bool flush) {
  absl::MutexLock lock(&mutex_);
  if (segments_.empty()) return nullptr;
  Segment& segment = segments_.front();
  const absl::Duration interval =
      segment.has_changes ? environment_.options.upload_interval : idle_interval_;
  segment.is_closed |= flush || segments_.size() > 1 || segment.object.index == 0 ||
                       environment_.clock.Monotonic() >= segment.opened_at + interval;
  return segment.is_closed ? &segment : nullptr;
}

bool Journal::NeedsHead(const Object& oldest) const {
  absl::MutexLock lock(&mutex_);
  // A head after every segment would double the requests that a backlog needs.
  const bool has_successor = segments_.size() > 1 && segments_[1].object.series == oldest.series &&
                             segments_[1].has_changes;
  return !has_successor || oldest.index == 0 || environment_.clock.Monotonic() >= next_head_;
}

absl::StatusOr<bool> Journal::Upload(bool flush) {
  const Segment* const segment = CloseDueSegment(flush);
  if (segment == nullptr) return false;
  const AgentOptions& options = environment_.options;
  const Object& object = segment->object;
  RETURN_IF_ERROR(WriteObject(environment_.store, object, segment->records, options.recipients));
  // The head follows the segment, because a head that names an absent object indicates damage.
  if (NeedsHead(object)) {
    RETURN_IF_ERROR(WriteHead(environment_.store, {object, segment->history_mark}));
    next_head_ = environment_.clock.Monotonic() + options.upload_interval;
  }

  absl::MutexLock lock(&mutex_);
  idle_interval_ = segment->has_changes ? options.upload_interval
                                        : std::min(2 * idle_interval_, options.max_idle_interval());
  progress_.buffered_bytes -= segment->records.size();
  progress_.uploaded_bytes += object.bytes;
  if (segment->chain == progress_.chain) AdvanceTo({object.to_revision, object.last_ms});
  if (object.series == next_segment_.series && !needs_new_run_) progress_.last_segment = object;
  segments_.pop_front();
  return true;
}

}  // namespace synod::archive
