#include "services/store/watch/watcher_group.h"

#include <algorithm>
#include <map>
#include <utility>

#include "common/base/check.h"

namespace synod::watch {
namespace {

size_t SizeOf(const Event& event) {
  return sizeof event + event.key.size() + event.bytes.size() + event.bytes_with_prev_kv.size();
}

}  // namespace

void WatcherGroup::VisitAll(absl::FunctionRef<void(Watcher*)> visit) const {
  index_.VisitAll([&](IndexedRange* range) { visit(static_cast<Watcher*>(range)); });
}

void WatcherGroup::SkipTo(kv::Revision revision) {
  cursor_ = {{revision, 0}, {}};
  mid_revision_ = false;
  current_revision_ = 0;
}

void WatcherGroup::Remove(Watcher* watcher) {
  index_.Remove(watcher);
  if (watcher->pending_index > 0) pending_watchers_[watcher->pending_index - 1] = nullptr;
  ResetPending(watcher);
  if (size() == 0) ClearEvents();
}

void WatcherGroup::ClearEvents() {
  events_.clear();
  event_bytes_ = 0;
}

void WatcherGroup::ResetPending(Watcher* watcher) {
  watcher->pending_index = 0;
  watcher->last_event_revision = 0;
  watcher->eviction_reason = Watcher::Eviction::kNone;
  watcher->eviction_revision = Watcher::kNever;
}

kv::Error WatcherGroup::Read(const kv::ReadView& view) {
  if (next_revision() > view.revision()) return kv::Error::kNone;
  if (!mid_revision_) page_start_revision_ = next_revision();
  compact_revision_ = view.compact_revision();
  page_stats_ = {};
  kv::ReadResult<kv::ChangeCursor> end = view.Changes(cursor_, *this);
  if (!end) {
    Rewind();
    return end.error();
  }
  cursor_ = *std::move(end);
  mid_revision_ = cursor_.position.revision == current_revision_;  // The page split a revision.
  if (!mid_revision_) SkipTo(cursor_.position.revision);
  return kv::Error::kNone;
}

void WatcherGroup::Rewind() {
  for (Watcher* watcher : pending_watchers_) {
    if (watcher != nullptr) ResetPending(watcher);
  }
  pending_watchers_.clear();
  ClearEvents();
  SkipTo(page_start_revision_);
}

std::vector<Watcher*> WatcherGroup::TakePendingWatchers() {
  SYNOD_CHECK(!mid_revision_) << "the events of a revision are delivered together";
  std::vector<Watcher*> pending;
  pending.swap(pending_watchers_);
  std::erase(pending, nullptr);
  for (Watcher* watcher : pending) watcher->pending_index = 0;
  return pending;
}

void WatcherGroup::FindEvents(const Watcher& watcher, bool first_only,
                              std::vector<const Event*>& events) const {
  events.clear();
  for (size_t i = watcher.first_event_index; i <= watcher.last_event_index && i < events_.size();
       ++i) {
    if (watcher.Matches(events_[i])) events.push_back(&events_[i]);
    if (first_only && !events.empty()) return;
  }
}

void WatcherGroup::VisitWatchersOfKey(absl::string_view key,
                                      absl::FunctionRef<void(Watcher*)> visit) {
  key_successor_.assign(key.data(), key.size()).push_back('\0');
  index_.VisitOverlapping(key, key_successor_,
                          [&](IndexedRange* range) { visit(static_cast<Watcher*>(range)); });
}

std::vector<Watcher*> WatcherGroup::TakeMostExpensiveWatchers() {
  if (!std::exchange(page_stats_.hit_visit_limit, false)) return {};
  std::map<uint64_t, std::vector<Watcher*>> watchers_by_principal;
  VisitWatchersOfKey(page_stats_.busiest_key, [&](Watcher* watcher) {
    watchers_by_principal[watcher->stream->memory_owner().principal].push_back(watcher);
  });
  std::vector<Watcher*> most_expensive;
  for (auto& [principal, watchers] : watchers_by_principal) {
    if (watchers.size() > most_expensive.size()) most_expensive = std::move(watchers);
  }
  return most_expensive;
}

// Returns true if the current page must end before the next change, whose revision is `revision`. A
// page is the set of changes that one call to Read() processes.
bool WatcherGroup::IsPageFull(kv::Revision revision) {
  page_stats_.hit_visit_limit =
      page_stats_.changes > 0 && page_stats_.visits >= limits_.max_page_visits;
  if (page_stats_.hit_visit_limit) return true;
  if (revision == current_revision_) {
    return kind_ == Kind::kUnsynced && page_stats_.changes >= limits_.max_page_changes;
  }
  // If the previous page ended in the middle of a revision, end this page as soon as that revision
  // is complete. The revision's buffered events can then be delivered.
  return mid_revision_ || page_stats_.changes >= limits_.target_page_changes ||
         event_bytes_ >= limits_.target_page_bytes;
}

WatcherGroup::Interest WatcherGroup::InterestIn(kv::Revision revision, absl::string_view key,
                                                bool is_delete) {
  if (IsPageFull(revision)) return Interest::kStop;
  if (current_revision_ != revision) revision_bytes_ = 0;
  current_revision_ = revision;
  matching_watchers_.clear();
  bool wants_prev_kv = false;
  size_t visits = 0;
  VisitWatchersOfKey(key, [&](Watcher* watcher) {
    ++visits;
    if (!watcher->request.Includes(is_delete)) return;
    if (revision < watcher->next_revision || revision >= watcher->eviction_revision) return;
    if (revision > watcher->limit.max_revision)
      return Evict(watcher, Watcher::Eviction::kAtLimit, revision);
    if (revision <= watcher->request.replayed_revision)
      return Evict(watcher, Watcher::Eviction::kReadsAlone, revision);
    if (revision_bytes_ > limits_.max_revision_bytes && watcher->last_event_revision != revision)
      return Evict(watcher, Watcher::Eviction::kDeferred, revision);
    wants_prev_kv = wants_prev_kv || watcher->request.prev_kv;
    matching_watchers_.push_back(watcher);
  });
  ++page_stats_.changes;
  page_stats_.visits += visits;
  if (visits > page_stats_.busiest_key_visits) {
    page_stats_.busiest_key.assign(key.data(), key.size());
    page_stats_.busiest_key_visits = visits;
  }
  if (matching_watchers_.empty()) return Interest::kNone;
  return wants_prev_kv ? Interest::kChangeWithPrevKv : Interest::kChange;
}

bool WatcherGroup::WantsBulkDelete(kv::Revision revision, absl::string_view lower,
                                   absl::string_view upper) {
  bool is_wanted = false;
  index_.VisitOverlapping(lower, upper, [&](IndexedRange* range) {
    auto* watcher = static_cast<Watcher*>(range);
    ++page_stats_.visits;
    if (!watcher->request.include_deletes) return;
    if (revision < watcher->next_revision || revision >= watcher->eviction_revision) return;
    if (kind_ == Kind::kSynced) return Evict(watcher, Watcher::Eviction::kDeferred, revision);
    // Compaction may already have removed the deleted keys.
    if (revision <= compact_revision_)
      return Evict(watcher, Watcher::Eviction::kCompacted, revision);
    is_wanted = true;
  });
  return is_wanted;
}

void WatcherGroup::OnChange(const kv::Change& change) {
  Event event{.revision = change.kv.mod_revision,
              .key = std::string(change.kv.key),
              .deleted = change.deleted};
  for (Watcher* watcher : matching_watchers_) {
    const bool wants_prev_kv = watcher->request.prev_kv;
    SharedBytes& bytes = wants_prev_kv ? event.bytes_with_prev_kv : event.bytes;
    if (bytes.empty()) bytes = SharedBytes(encode_(change, wants_prev_kv));
    MarkPending(watcher);
  }
  const size_t bytes = SizeOf(event);
  events_.push_back(std::move(event));
  event_bytes_ += bytes;
  revision_bytes_ += bytes;
  for (Watcher* watcher : matching_watchers_) {
    if (watcher->last_event_revision != current_revision_) watcher->revision_bytes = 0;
    watcher->last_event_revision = current_revision_;
    watcher->revision_bytes += bytes;
    if (watcher->revision_bytes > limits_.max_revision_bytes)
      Evict(watcher, Watcher::Eviction::kReadsAlone, current_revision_);
  }
  // Watchers with interleaved events can each stay below the limit.
  constexpr size_t kMaxOvershoot = 4;
  if (revision_bytes_ > kMaxOvershoot * limits_.max_revision_bytes) DropRevision(current_revision_);
}

bool WatcherGroup::WaitsForRepair() const {
  return std::ranges::any_of(matching_watchers_, [](const Watcher* watcher) {
    return !watcher->stream->reads_in_background();
  });
}

// Each stream reads this revision by itself, so only the streams that need the value wait or fail.
bool WatcherGroup::OnLostValue(absl::string_view /*key*/) {
  for (Watcher* watcher : matching_watchers_)
    Evict(watcher, Watcher::Eviction::kReadsAlone, current_revision_);
  return true;
}

// Marks the watcher as a recipient of the next event appended to events_.
void WatcherGroup::MarkPending(Watcher* watcher) {
  watcher->last_event_index = events_.size();
  if (watcher->pending_index > 0) return;
  watcher->first_event_index = events_.size();
  pending_watchers_.push_back(watcher);
  watcher->pending_index = pending_watchers_.size();
}

void WatcherGroup::Evict(Watcher* watcher, Watcher::Eviction reason, kv::Revision revision) {
  if (watcher->pending_index == 0) MarkPending(watcher);
  watcher->eviction_reason = reason;
  watcher->eviction_revision = revision;
}

void WatcherGroup::DropRevision(kv::Revision revision) {
  using enum Watcher::Eviction;
  for (Watcher* watcher : pending_watchers_) {
    if (watcher == nullptr || watcher->eviction_reason != kNone) continue;
    if (events_[watcher->last_event_index].revision == revision)
      Evict(watcher, kReadsAlone, revision);
  }
  while (!events_.empty() && events_.back().revision == revision) {
    event_bytes_ -= SizeOf(events_.back());
    events_.pop_back();
  }
  revision_bytes_ = 0;
  page_stats_.changes += limits_.max_page_changes;  // The discarded work counts toward the page.
}

}  // namespace synod::watch
