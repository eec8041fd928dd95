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

// Client requests.

Hub::CreateResult Hub::Create(Stream* stream, WatchRequest request, kv::Revision now) {
  // etcd: v3rpc/watch.go, recvLoop; mvcc/watcher.go, Watch.
  std::string lower = request.key.empty() ? FromKey() : request.key;
  std::string upper = request.range_end;
  if (upper.empty()) {
    upper = lower + '\0';
  } else if (upper == FromKey()) {
    upper.clear();
  } else if (lower >= upper) {
    return {Rejection::kEmptyRange};
  }
  auto& watchers = stream->watchers_;
  int64_t id = request.id;
  if (id != 0 && watchers.contains(id)) return {Rejection::kDuplicateId};
  if (!memory_.Acquire(stream->share(), CostOf(request))) return {Rejection::kMemoryLimit};
  if (id == 0) {
    while (watchers.contains(stream->next_id_)) ++stream->next_id_;
    id = stream->next_id_++;
  }
  request.id = id;
  newest_ = std::max(newest_, now);
  auto watcher =
      std::make_unique<Watcher>(stream, std::move(request), std::move(lower), std::move(upper));
  if (watcher->request.start == 0) watcher->next = now + 1;
  ++stream->unsynced_watchers_;
  ++size_;
  Enroll(watcher.get());
  watchers.emplace(id, std::move(watcher));
  return {Rejection::kNone, id};
}

bool Hub::Cancel(Stream* stream, int64_t id) {
  const auto found = stream->watchers_.find(id);
  if (found == stream->watchers_.end()) return false;
  Destroy(found->second.get());
  return true;
}

std::vector<const Watcher*> Hub::WatchersOf(const Stream& stream) const {
  std::vector<const Watcher*> watchers;
  for (const auto& [id, watcher] : stream.watchers_) watchers.push_back(watcher.get());
  return watchers;
}

void Hub::Close(Stream* stream) {
  while (!stream->watchers_.empty()) Destroy(stream->watchers_.begin()->second.get());
}

void Hub::Resume(Stream* stream) {
  if (!std::exchange(stream->full_, false)) return;
  // If any watcher is behind, resume all of them as unsynced. Otherwise, the up-to-date watchers
  // could fill the stream again and starve the lagging ones.
  bool any_unsynced = false;
  for (const auto& [id, watcher] : stream->watchers_)
    any_unsynced = any_unsynced || watcher->next <= newest_;
  for (const auto& [id, watcher] : stream->watchers_) {
    if (watcher->state == State::kBlocked)
      any_unsynced ? AddUnsynced(watcher.get()) : AddSynced(watcher.get(), newest_ + 1);
  }
}

void Hub::RequestProgress(Stream* stream) {
  if (stream->watchers_.empty()) return;
  if (!stream->progress_requested_ && !stream->progress_due_) progress_queue_.push_back(stream);
  stream->progress_requested_ = true;
}

void Hub::OnProgressTimer(Stream* stream) {
  if (stream->watchers_.empty()) return;
  if (!stream->progress_requested_ && !stream->progress_due_) progress_queue_.push_back(stream);
  stream->progress_due_ = true;
}

// Watcher state transitions.

void Hub::Enroll(Watcher* watcher) {
  if (watcher->stream->full_) return SetState(watcher, State::kBlocked);
  watcher->next > newest_ ? AddSynced(watcher, newest_ + 1) : AddUnsynced(watcher);
}

void Hub::AddUnsynced(Watcher* watcher) {
  Lane& lane = LaneOf(*watcher);
  const bool joins = lane.unsynced.size() > 0 && !lane.isolated && !watcher->isolated &&
                     watcher->next >= lane.unsynced.next() + (lane.unsynced.mid_revision() ? 1 : 0);
  if (joins) {
    lane.unsynced.Add(watcher);
    SetState(watcher, State::kUnsynced);
  } else {
    lane.waiting.Add(watcher);
    SetState(watcher, State::kWaiting);
  }
}

void Hub::AddSynced(Watcher* watcher, kv::Revision next) {
  if (synced_.size() == 0) synced_.SkipTo(next);
  watcher->isolated = watcher->throttled = false;
  synced_.Add(watcher);
  SetState(watcher, State::kSynced);
}

void Hub::Withdraw(Watcher* watcher) {
  Lane& lane = LaneOf(*watcher);
  if (watcher->state == State::kWaiting) return lane.waiting.Remove(watcher);
  if (watcher->state == State::kBlocked) return;
  WatcherGroup& group = watcher->state == State::kSynced ? synced_ : lane.unsynced;
  watcher->next = std::min(watcher->evict_at, std::max(watcher->next, group.first_undelivered()));
  group.Remove(watcher);
}

void Hub::SetState(Watcher* watcher, State state) {
  size_t& unsynced_count = watcher->stream->unsynced_watchers_;
  if (watcher->state != State::kSynced) --unsynced_count;
  if (state != State::kSynced) ++unsynced_count;
  watcher->state = state;
}

void Hub::Destroy(Watcher* watcher) {
  Withdraw(watcher);
  if (watcher->state != State::kSynced) --watcher->stream->unsynced_watchers_;
  --size_;
  memory_.Release(watcher->stream->share(), CostOf(watcher->request));
  Stream& stream = *watcher->stream;
  const int64_t id = watcher->request.id;
  stream.watchers_.erase(id);
  if (stream.watchers_.empty() && (stream.progress_requested_ || stream.progress_due_)) {
    stream.progress_requested_ = stream.progress_due_ = false;
    std::erase(progress_queue_, &stream);
  }
}

void Hub::AdmitWaiting(Lane& lane) {
  if (lane.unsynced.size() > 0 || lane.waiting.size() == 0) return;
  std::vector<Watcher*> admitted;
  Watcher* first_isolated = nullptr;
  lane.waiting.VisitAll([&](IndexedRange* range) {
    auto* watcher = static_cast<Watcher*>(range);
    if (!watcher->isolated) {
      admitted.push_back(watcher);
    } else if (first_isolated == nullptr) {
      first_isolated = watcher;
    }
  });
  // Alternate between isolated watchers and the rest.
  lane.isolated = first_isolated != nullptr && (admitted.empty() || !lane.isolated);
  if (lane.isolated) admitted = {first_isolated};
  kv::Revision first = newest_ + 1;  // A throttled watcher may start in the future.
  for (const Watcher* watcher : admitted) first = std::min(first, watcher->next);
  lane.unsynced.SkipTo(first);
  for (Watcher* watcher : admitted) {
    lane.waiting.Remove(watcher);
    lane.unsynced.Add(watcher);
    SetState(watcher, State::kUnsynced);
  }
}

void Hub::PromoteCaughtUp(Lane& lane) {
  WatcherGroup& unsynced = lane.unsynced;
  if (unsynced.mid_revision() ||
      unsynced.next() < synced_.next() + (synced_.mid_revision() ? 1 : 0))
    return;
  // The synced group visits watchers even for revisions that they have already read.
  if (&lane == &throttled_ && unsynced.next() > synced_.next()) return;
  std::vector<Watcher*> caught_up;
  unsynced.VisitAll([&](Watcher* watcher) { caught_up.push_back(watcher); });
  for (Watcher* watcher : caught_up) {
    Withdraw(watcher);
    AddSynced(watcher, unsynced.next());
  }
}

// Event delivery.

Hub::RunResult Hub::RunOnce(const kv::ReadView& view) {
  newest_ = std::max(newest_, view.revision());
  if (synced_.size() == 0) synced_.SkipTo(newest_ + 1);
  bool readable = ReadPage(synced_, view);
  ThrottleMostExpensive(synced_);
  for (Lane* lane : {&normal_, &throttled_}) {
    AdmitWaiting(*lane);
    if (!readable || lane->unsynced.size() == 0) continue;
    readable = ReadPage(lane->unsynced, view);
    if (lane == &normal_) ThrottleMostExpensive(lane->unsynced);
    PromoteCaughtUp(*lane);
  }
  if (!readable) return RunResult::kUnreadable;
  if (synced_.next() > newest_) SendProgress();
  const bool more = synced_.next() <= newest_ || !normal_.empty() || !throttled_.empty();
  return more ? RunResult::kMore : RunResult::kIdle;
}

void Hub::ThrottleMostExpensive(WatcherGroup& group) {
  for (Watcher* watcher : group.TakeMostExpensive()) {
    Withdraw(watcher);
    watcher->throttled = true;
    AddUnsynced(watcher);
  }
}

bool Hub::ReadPage(WatcherGroup& group, const kv::ReadView& view) {
  // The synced group may briefly read below the compaction revision until it catches up.
  const kv::Revision floor = view.compact_revision();
  if (&group != &synced_ && !group.mid_revision() && group.next() < floor) {
    CancelCompacted(group, floor);
  }
  if (group.size() == 0) return true;
  const kv::Error error = group.Read(view);
  if (error == kv::Error::kCompacted) {
    // Otherwise, the compaction happened after the view was taken, and the next view will reflect
    // it.
    if (group.next() < floor) CancelCompacted(group, floor);
    return true;
  }
  if (error != kv::Error::kNone) return false;
  if (!group.mid_revision()) Deliver(group);
  return true;
}

void Hub::Deliver(WatcherGroup& group) {
  const std::vector<Watcher*> pending = group.TakePending();
  std::vector<Stream*> full;
  for (Watcher* watcher : pending) {
    const bool was_writable = !watcher->stream->full_;
    DeliverTo(watcher, group);
    if (was_writable && watcher->stream->full_) full.push_back(watcher->stream);
  }
  group.Clear();
  for (Watcher* watcher : pending) {
    if (watcher->eviction != Watcher::Eviction::kNone) HandleEviction(watcher);
  }
  for (const Stream* stream : full) {
    for (const auto& [id, watcher] : stream->watchers_) {
      if (watcher->state == State::kBlocked) continue;
      Withdraw(watcher.get());
      Enroll(watcher.get());
    }
  }
}

void Hub::DeliverTo(Watcher* watcher, const WatcherGroup& group) {
  Stream& stream = *watcher->stream;
  group.FindEvents(*watcher, /*first_only=*/stream.full_, events_);
  if (events_.empty()) return;
  if (!stream.full_ && stream.Deliver(*watcher, events_)) {
    watcher->sent_events = true;
    return;
  }
  stream.full_ = true;
  watcher->eviction = Watcher::Eviction::kDeferred;
  watcher->evict_at = events_.front()->revision;
}

void Hub::HandleEviction(Watcher* watcher) {
  const Watcher::Eviction reason = watcher->eviction;
  const kv::Revision at = watcher->evict_at;
  if (reason == Watcher::Eviction::kCompacted) {
    watcher->stream->OnCompacted(*watcher, at + 1);
    return Destroy(watcher);
  }
  if (reason == Watcher::Eviction::kTooLarge) {
    watcher->stream->OnRevisionTooLarge(*watcher, at);
    return Destroy(watcher);
  }
  Withdraw(watcher);
  watcher->isolated = watcher->isolated || reason == Watcher::Eviction::kIsolated;
  Enroll(watcher);
}

void Hub::CancelCompacted(WatcherGroup& group, kv::Revision compact_revision) {
  std::vector<Watcher*> compacted;
  group.VisitAll([&](Watcher* watcher) {
    if (std::max(watcher->next, group.first_undelivered()) < compact_revision)
      compacted.push_back(watcher);
  });
  for (Watcher* watcher : compacted) {
    watcher->stream->OnCompacted(*watcher, compact_revision);
    Destroy(watcher);
  }
  group.Clear();
  group.SkipTo(compact_revision);
}

void Hub::SendProgress() {
  std::vector<Stream*> streams;
  streams.swap(progress_queue_);
  for (Stream* stream : streams) {
    if (!SendProgress(stream)) progress_queue_.push_back(stream);
  }
}

bool Hub::SendProgress(Stream* stream) {
  bool all_started = true;  // No watcher starts at a future revision.
  for (const auto& [id, watcher] : stream->watchers_) {
    const bool started = watcher->request.start <= newest_;
    all_started = all_started && started;
    if (!stream->progress_due_ || !watcher->request.progress) continue;
    const bool sent_events = std::exchange(watcher->sent_events, false);
    if (!sent_events && started && watcher->state == State::kSynced) {
      stream->OnProgress(watcher.get(), newest_);
    }
  }
  stream->progress_due_ = false;
  if (stream->progress_requested_ && all_started && stream->unsynced_watchers_ > 0) return false;
  if (std::exchange(stream->progress_requested_, false) && all_started &&
      !stream->watchers_.empty()) {
    stream->OnProgress(nullptr, newest_);
  }
  return true;
}

}  // namespace synod::watch
