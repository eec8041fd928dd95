#include "services/watch/cohort.h"

#include <algorithm>
#include <map>
#include <utility>

#include "absl/strings/str_cat.h"

namespace synod::watch {
namespace {

size_t SizeOf(const Event& event) {
  return sizeof event + event.key.size() + event.bytes.size() + event.with_previous.size();
}

}  // namespace

void Cohort::VisitAll(absl::FunctionRef<void(Watcher*)> visit) const {
  index_.VisitAll([&](IndexedRange* range) { visit(static_cast<Watcher*>(range)); });
}

void Cohort::SkipTo(kv::Revision next) {
  at_ = {{next, 0}, {}};
  within_ = false;
  reading_ = 0;
}

void Cohort::Remove(Watcher* watcher) {
  index_.Remove(watcher);
  if (watcher->heard > 0) heard_[watcher->heard - 1] = nullptr;
  Forget(watcher);
}

void Cohort::Forget(Watcher* watcher) {
  watcher->heard = 0;
  watcher->leaving = Watcher::Leaving::kNo;
  watcher->leaves_at = Watcher::kNever;
}

kv::Error Cohort::Read(const kv::ReadView& view) {
  if (next() > view.revision()) return kv::Error::kNone;
  if (!within_) page_began_ = next();
  floor_ = view.compact_revision();
  page_ = {};
  kv::ReadResult<kv::ChangePlace> end = view.Changes(at_, *this);
  if (end.error != kv::Error::kNone) {
    Restart();
    return end.error;
  }
  at_ = std::move(end.response);
  within_ = at_.position.revision == reading_;
  if (!within_) SkipTo(at_.position.revision);
  return kv::Error::kNone;
}

void Cohort::Restart() {
  for (Watcher* watcher : heard_) {
    if (watcher != nullptr) Forget(watcher);
  }
  heard_.clear();
  Clear();
  SkipTo(page_began_);
}

std::vector<Watcher*> Cohort::TakeHeard() {
  std::vector<Watcher*> heard;
  heard.swap(heard_);
  std::erase(heard, nullptr);
  for (Watcher* watcher : heard) watcher->heard = 0;
  return heard;
}

void Cohort::FindEvents(const Watcher& watcher, bool first_only,
                        std::vector<const Event*>& events) const {
  events.clear();
  for (size_t i = watcher.first; i <= watcher.last && i < events_.size(); ++i) {
    if (watcher.Wants(events_[i])) events.push_back(&events_[i]);
    if (first_only && !events.empty()) return;
  }
}

void Cohort::VisitKey(absl::string_view key, absl::FunctionRef<void(Watcher*)> visit) const {
  index_.VisitOverlapping(key, absl::StrCat(key, absl::string_view("\0", 1)),
                          [&](IndexedRange* range) { visit(static_cast<Watcher*>(range)); });
}

std::vector<Watcher*> Cohort::TakeMostExpensive() {
  if (!std::exchange(page_.ended_by_visits, false)) return {};
  std::map<uint64_t, std::vector<Watcher*>> by_principal;
  VisitKey(page_.busiest_key, [&](Watcher* watcher) {
    by_principal[watcher->stream->share().principal].push_back(watcher);
  });
  std::vector<Watcher*> most;
  for (auto& [principal, watchers] : by_principal) {
    if (watchers.size() > most.size()) most = std::move(watchers);
  }
  return most;
}

// `revision` is that of the next change.
bool Cohort::IsPageFull(kv::Revision revision) {
  page_.ended_by_visits = page_.changes > 0 && page_.visits >= limits_.page_visits;
  if (page_.ended_by_visits) return true;
  if (revision == reading_) {
    return page_.changes >= limits_.most_page_changes && pace_ == Pace::kBehind;
  }
  // A page that completes a revision ends there, so that the events that waited are delivered.
  return within_ || page_.changes >= limits_.page_changes || bytes_ >= limits_.page_bytes;
}

Cohort::Interest Cohort::Ask(kv::Revision revision, absl::string_view key) {
  if (IsPageFull(revision)) return Interest::kEnd;
  if (std::exchange(reading_, revision) != revision) revision_bytes_ = 0;
  asked_.clear();
  bool previous = false;
  size_t visits = 0;
  VisitKey(key, [&](Watcher* watcher) {
    ++visits;
    if (revision < watcher->next || revision >= watcher->leaves_at) return;
    previous = previous || watcher->request.previous;
    asked_.push_back(watcher);
  });
  ++page_.changes;
  page_.visits += visits;
  if (visits > page_.busiest_key_visits) {
    page_.busiest_key.assign(key.data(), key.size());
    page_.busiest_key_visits = visits;
  }
  if (asked_.empty()) return Interest::kNone;
  return previous ? Interest::kWithPrevious : Interest::kChange;
}

bool Cohort::AskMany(kv::Revision revision, absl::string_view lower, absl::string_view upper) {
  bool wanted = false;
  index_.VisitOverlapping(lower, upper, [&](IndexedRange* range) {
    auto* watcher = static_cast<Watcher*>(range);
    ++page_.visits;
    if (!watcher->request.deletes) return;
    if (revision < watcher->next || revision >= watcher->leaves_at) return;
    if (pace_ == Pace::kLive) return Leave(watcher, Watcher::Leaving::kLater, revision);
    // The keys may have been swept.
    if (revision <= floor_) return Leave(watcher, Watcher::Leaving::kCompacted, revision);
    wanted = true;
  });
  return wanted;
}

void Cohort::Take(kv::Change change) {
  Event event{.revision = change.kv.mod_revision, .key = change.kv.key, .deleted = change.deleted};
  for (Watcher* watcher : asked_) {
    if (!watcher->Wants(event)) continue;
    const bool previous = watcher->request.previous;
    std::string& bytes = previous ? event.with_previous : event.bytes;
    if (bytes.empty()) bytes = encode_(change, previous);
    Hear(watcher);
  }
  if (event.bytes.empty() && event.with_previous.empty()) return;
  const size_t bytes = SizeOf(event);
  events_.push_back(std::move(event));
  bytes_ += bytes;
  revision_bytes_ += bytes;
  if (revision_bytes_ >
      (pace_ == Pace::kLive ? limits_.live_revision_bytes : limits_.revision_bytes)) {
    ShedRevision(reading_);
  }
}

// Of the event that comes next.
void Cohort::Hear(Watcher* watcher) {
  watcher->last = events_.size();
  if (watcher->heard > 0) return;
  watcher->first = events_.size();
  heard_.push_back(watcher);
  watcher->heard = heard_.size();
}

void Cohort::Leave(Watcher* watcher, Watcher::Leaving why, kv::Revision at) {
  if (watcher->heard == 0) Hear(watcher);
  watcher->leaving = why;
  watcher->leaves_at = at;
}

// Whom it concerns reads it later: alone, if it was too large for many.
void Cohort::ShedRevision(kv::Revision revision) {
  using enum Watcher::Leaving;
  const Watcher::Leaving why = pace_ == Pace::kLive ? kLater : size() > 1 ? kAlone : kTooLarge;
  for (Watcher* watcher : heard_) {
    if (watcher == nullptr || watcher->leaving != kNo) continue;
    if (events_[watcher->last].revision == revision) Leave(watcher, why, revision);
  }
  while (!events_.empty() && events_.back().revision == revision) {
    bytes_ -= SizeOf(events_.back());
    events_.pop_back();
  }
  revision_bytes_ = 0;
}

}  // namespace synod::watch
