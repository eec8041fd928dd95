#include "services/watch/hub.h"

#include <algorithm>
#include <memory>
#include <string>
#include <utility>

namespace synod::watch {
namespace {

// A watcher keeps its request and both bounds of its range. Both bounds of a single key are copies
// of that key.
size_t CostOf(const WatchRequest& request) {
  const size_t upper = request.range_end.empty() ? request.key.size() : request.range_end.size();
  return sizeof(Watcher) + 2 * request.key.size() + request.range_end.size() + upper;
}

const std::string& FromKey() {
  static const auto& from_key = *new std::string(1, '\0');
  return from_key;
}

}  // namespace

// --- what clients ask --------------------------------------------------------------------------

Hub::Created Hub::Create(Stream* stream, WatchRequest request, kv::Revision now) {
  // etcd: v3rpc/watch.go, recvLoop; mvcc/watcher.go, Watch.
  std::string lower = request.key.empty() ? FromKey() : request.key;
  std::string upper = request.range_end;
  if (upper.empty()) {
    upper = lower + '\0';
  } else if (upper == FromKey()) {
    upper.clear();
  } else if (lower >= upper) {
    return {Refusal::kEmptyRange};
  }
  auto& watchers = stream->watchers_;
  int64_t id = request.id;
  if (id != 0 && watchers.contains(id)) return {Refusal::kDuplicateId};
  if (!memory_.Acquire(stream->share(), CostOf(request))) return {Refusal::kTooMany};
  if (id == 0) {
    while (watchers.contains(stream->next_id_)) ++stream->next_id_;
    id = stream->next_id_++;
  }
  request.id = id;
  newest_ = std::max(newest_, now);
  auto watcher =
      std::make_unique<Watcher>(stream, std::move(request), std::move(lower), std::move(upper));
  if (watcher->request.start == 0) watcher->next = now + 1;
  ++stream->late_;
  ++size_;
  Settle(watcher.get());
  watchers.emplace(id, std::move(watcher));
  return {Refusal::kNone, id};
}

bool Hub::Cancel(Stream* stream, int64_t id) {
  const auto found = stream->watchers_.find(id);
  if (found == stream->watchers_.end()) return false;
  End(found->second.get());
  return true;
}

std::vector<const Watcher*> Hub::WatchersOf(const Stream& stream) const {
  std::vector<const Watcher*> watchers;
  for (const auto& [id, watcher] : stream.watchers_) watchers.push_back(watcher.get());
  return watchers;
}

void Hub::Close(Stream* stream) {
  while (!stream->watchers_.empty()) End(stream->watchers_.begin()->second.get());
}

void Hub::Resume(Stream* stream) {
  if (!std::exchange(stream->full_, false)) return;
  // Those who have heard more wait for the others, who would find no room behind them.
  bool late = false;
  for (const auto& [id, watcher] : stream->watchers_) late = late || watcher->next <= newest_;
  for (const auto& [id, watcher] : stream->watchers_) {
    if (watcher->place == Place::kHeld)
      late ? FallBehind(watcher.get()) : GoLive(watcher.get(), newest_ + 1);
  }
}

void Hub::AskProgress(Stream* stream) {
  if (stream->watchers_.empty()) return;
  if (!stream->asked_ && !stream->due_) to_tell_.push_back(stream);
  stream->asked_ = true;
}

void Hub::ProgressIsDue(Stream* stream) {
  if (stream->watchers_.empty()) return;
  if (!stream->asked_ && !stream->due_) to_tell_.push_back(stream);
  stream->due_ = true;
}

// --- where watchers are ------------------------------------------------------------------------

void Hub::Settle(Watcher* watcher) {
  if (watcher->stream->full_) return SetPlace(watcher, Place::kHeld);
  watcher->next > newest_ ? GoLive(watcher, newest_ + 1) : FallBehind(watcher);
}

void Hub::FallBehind(Watcher* watcher) {
  Lane& lane = LaneOf(*watcher);
  const bool joins = lane.behind.size() > 0 && !lane.alone && !watcher->alone &&
                     watcher->next >= lane.behind.next() + (lane.behind.within() ? 1 : 0);
  if (joins) {
    lane.behind.Add(watcher);
    SetPlace(watcher, Place::kBehind);
  } else {
    lane.waiting.Add(watcher);
    SetPlace(watcher, Place::kWaiting);
  }
}

void Hub::GoLive(Watcher* watcher, kv::Revision next) {
  if (live_.size() == 0) live_.SkipTo(next);
  watcher->alone = watcher->throttled = false;
  live_.Add(watcher);
  SetPlace(watcher, Place::kLive);
}

void Hub::Unsettle(Watcher* watcher) {
  Lane& lane = LaneOf(*watcher);
  if (watcher->place == Place::kWaiting) return lane.waiting.Remove(watcher);
  if (watcher->place == Place::kHeld) return;
  Cohort& cohort = watcher->place == Place::kLive ? live_ : lane.behind;
  watcher->next = std::min(watcher->leaves_at, std::max(watcher->next, cohort.given()));
  cohort.Remove(watcher);
}

void Hub::SetPlace(Watcher* watcher, Place place) {
  size_t& late = watcher->stream->late_;
  if (watcher->place != Place::kLive) --late;
  if (place != Place::kLive) ++late;
  watcher->place = place;
}

void Hub::End(Watcher* watcher) {
  Unsettle(watcher);
  if (watcher->place != Place::kLive) --watcher->stream->late_;
  --size_;
  memory_.Release(watcher->stream->share(), CostOf(watcher->request));
  Stream& stream = *watcher->stream;
  const int64_t id = watcher->request.id;
  stream.watchers_.erase(id);
  if (stream.watchers_.empty() && (stream.asked_ || stream.due_)) {
    stream.asked_ = stream.due_ = false;
    std::erase(to_tell_, &stream);
  }
}

void Hub::BoardWaiting(Lane& lane) {
  if (lane.behind.size() > 0 || lane.waiting.size() == 0) return;
  std::vector<Watcher*> boarding;
  Watcher* lonely = nullptr;
  lane.waiting.VisitAll([&](IndexedRange* range) {
    auto* watcher = static_cast<Watcher*>(range);
    if (!watcher->alone) {
      boarding.push_back(watcher);
    } else if (lonely == nullptr) {
      lonely = watcher;
    }
  });
  // In turn with the others.
  lane.alone = lonely != nullptr && (boarding.empty() || !lane.alone);
  if (lane.alone) boarding = {lonely};
  kv::Revision first = newest_ + 1;  // A throttled watcher may start in the future.
  for (const Watcher* watcher : boarding) first = std::min(first, watcher->next);
  lane.behind.SkipTo(first);
  for (Watcher* watcher : boarding) {
    lane.waiting.Remove(watcher);
    lane.behind.Add(watcher);
    SetPlace(watcher, Place::kBehind);
  }
}

void Hub::ArriveBehind(Lane& lane) {
  Cohort& behind = lane.behind;
  if (behind.within() || behind.next() < live_.next() + (live_.within() ? 1 : 0)) return;
  // The live cohort visits watchers even for revisions that they have already read.
  if (&lane == &throttled_ && behind.next() > live_.next()) return;
  std::vector<Watcher*> arriving;
  behind.VisitAll([&](Watcher* watcher) { arriving.push_back(watcher); });
  for (Watcher* watcher : arriving) {
    Unsettle(watcher);
    GoLive(watcher, behind.next());
  }
}

// --- what they hear ----------------------------------------------------------------------------

Hub::Next Hub::Turn(const kv::ReadView& view) {
  newest_ = std::max(newest_, view.revision());
  if (live_.size() == 0) live_.SkipTo(newest_ + 1);
  bool readable = ReadPage(live_, view);
  ThrottleMostExpensive(live_);
  for (Lane* lane : {&normal_, &throttled_}) {
    BoardWaiting(*lane);
    if (!readable || lane->behind.size() == 0) continue;
    readable = ReadPage(lane->behind, view);
    if (lane == &normal_) ThrottleMostExpensive(lane->behind);
    ArriveBehind(*lane);
  }
  if (!readable) return Next::kUnreadable;
  if (live_.next() > newest_) TellProgress();
  const bool more = live_.next() <= newest_ || !normal_.empty() || !throttled_.empty();
  return more ? Next::kMore : Next::kIdle;
}

void Hub::ThrottleMostExpensive(Cohort& cohort) {
  for (Watcher* watcher : cohort.TakeMostExpensive()) {
    Unsettle(watcher);
    watcher->throttled = true;
    FallBehind(watcher);
  }
}

bool Hub::ReadPage(Cohort& cohort, const kv::ReadView& view) {
  // Those who are live may read below the floor for the moment that it takes to get there.
  const kv::Revision floor = view.compact_revision();
  if (&cohort != &live_ && !cohort.within() && cohort.next() < floor) {
    EndCompacted(cohort, floor);
  }
  if (cohort.size() == 0) return true;
  const kv::Error error = cohort.Read(view);
  if (error == kv::Error::kCompacted) {
    // Otherwise by a compaction since the view was taken: the next one knows of it.
    if (cohort.next() < floor) EndCompacted(cohort, floor);
    return true;
  }
  if (error != kv::Error::kNone) return false;
  if (!cohort.within()) Deliver(cohort);
  return true;
}

void Hub::Deliver(Cohort& cohort) {
  const std::vector<Watcher*> heard = cohort.TakeHeard();
  std::vector<Stream*> full;
  for (Watcher* watcher : heard) {
    const bool had_room = !watcher->stream->full_;
    DeliverTo(watcher, cohort);
    if (had_room && watcher->stream->full_) full.push_back(watcher->stream);
  }
  cohort.Clear();
  for (Watcher* watcher : heard) {
    if (watcher->leaving != Watcher::Leaving::kNo) Leave(watcher);
  }
  for (const Stream* stream : full) {
    for (const auto& [id, watcher] : stream->watchers_) {
      if (watcher->place == Place::kHeld) continue;
      Unsettle(watcher.get());
      Settle(watcher.get());
    }
  }
}

void Hub::DeliverTo(Watcher* watcher, const Cohort& cohort) {
  Stream& stream = *watcher->stream;
  cohort.FindEvents(*watcher, /*first_only=*/stream.full_, events_);
  if (events_.empty()) return;
  if (!stream.full_ && stream.Deliver(*watcher, events_)) {
    watcher->told = true;
    return;
  }
  stream.full_ = true;
  watcher->leaving = Watcher::Leaving::kLater;
  watcher->leaves_at = events_.front()->revision;
}

void Hub::Leave(Watcher* watcher) {
  const Watcher::Leaving why = watcher->leaving;
  const kv::Revision at = watcher->leaves_at;
  if (why == Watcher::Leaving::kCompacted) {
    watcher->stream->TellCompacted(*watcher, at + 1);
    return End(watcher);
  }
  if (why == Watcher::Leaving::kTooLarge) {
    watcher->stream->TellTooLarge(*watcher, at);
    return End(watcher);
  }
  Unsettle(watcher);
  watcher->alone = watcher->alone || why == Watcher::Leaving::kAlone;
  Settle(watcher);
}

void Hub::EndCompacted(Cohort& cohort, kv::Revision readable) {
  std::vector<Watcher*> late;
  cohort.VisitAll([&](Watcher* watcher) {
    if (std::max(watcher->next, cohort.given()) < readable) late.push_back(watcher);
  });
  for (Watcher* watcher : late) {
    watcher->stream->TellCompacted(*watcher, readable);
    End(watcher);
  }
  cohort.Clear();
  cohort.SkipTo(readable);
}

void Hub::TellProgress() {
  std::vector<Stream*> streams;
  streams.swap(to_tell_);
  for (Stream* stream : streams) {
    if (!TellProgress(stream)) to_tell_.push_back(stream);
  }
}

bool Hub::TellProgress(Stream* stream) {
  bool begun = true;  // all of them
  for (const auto& [id, watcher] : stream->watchers_) {
    const bool has_begun = watcher->request.start <= newest_;
    begun = begun && has_begun;
    if (!stream->due_ || !watcher->request.progress) continue;
    const bool told = std::exchange(watcher->told, false);
    if (!told && has_begun && watcher->place == Place::kLive) {
      stream->TellProgress(watcher.get(), newest_);
    }
  }
  stream->due_ = false;
  if (stream->asked_ && begun && stream->late_ > 0) return false;
  if (std::exchange(stream->asked_, false) && begun && !stream->watchers_.empty()) {
    stream->TellProgress(nullptr, newest_);
  }
  return true;
}

}  // namespace synod::watch
