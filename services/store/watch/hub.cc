#include "services/store/watch/hub.h"

#include <algorithm>
#include <memory>
#include <string>
#include <utility>

#include "common/base/check.h"
#include "services/store/kv/shard/placement.h"

namespace synod::watch {
namespace {

// Returns the number of bytes that a watcher uses. A watcher stores its request and both bounds of
// its key range. For a single-key watch, both bounds are copies of the key.
size_t MemoryUsageOf(const WatchRequest& request) {
  const size_t upper_bytes =
      request.range_end.empty() ? request.key.size() : request.range_end.size();
  return sizeof(Watcher) + 2 * request.key.size() + request.range_end.size() + upper_bytes;
}

const std::string& NulKey() {
  static const auto& nul_key = *new std::string(1, '\0');
  return nul_key;
}

}  // namespace

// Client requests.

Hub::CreateResult Hub::Create(Stream* stream, WatchRequest request, kv::Revision current_revision,
                              const shardpb::ShardState* shard_state,
                              kv::Revision compact_revision) {
  // This follows etcd's recvLoop() in v3rpc/watch.go and Watch() in mvcc/watcher.go.
  std::string lower = request.key.empty() ? NulKey() : request.key;
  std::string upper = request.range_end;
  if (upper.empty()) {
    upper = lower + '\0';
  } else if (upper == NulKey()) {
    upper.clear();
  } else if (lower >= upper) {
    return {Rejection::kEmptyRange};
  }
  auto& watchers = stream->watchers_;
  int64_t id = request.id;
  const bool needs_id = id == 0 && !request.is_resumed && !request.keeps_id;
  if (!needs_id && watchers.contains(id)) return {Rejection::kDuplicateId};
  WatcherPlacement placement;
  if (shard_state != nullptr) {
    using enum WatcherPlacement::Kind;
    placement = PlaceWatcher(*shard_state, lower, upper, request.start_revision);
    // In the other cases, the client expects a cancellation, which RunOnce() sends.
    if (placement.kind == kElsewhere || (placement.kind == kSpansShards && !request.is_resumed))
      return {.rejection = Rejection::kWrongShard, .placement = std::move(placement)};
    has_leaving_watchers_ |= placement.limit.is_final;
  }
  if (watcher_memory_ != nullptr &&
      !watcher_memory_->Resize(stream->memory_owner(), 0, MemoryUsageOf(request)))
    return {Rejection::kMemoryLimit};
  if (needs_id) {
    while (watchers.contains(stream->next_id_)) ++stream->next_id_;
    id = stream->next_id_++;
  }
  request.id = id;
  current_revision_ = std::max(current_revision_, current_revision);
  auto watcher =
      std::make_unique<Watcher>(stream, std::move(request), std::move(lower), std::move(upper));
  const RevisionLimit& limit = watcher->limit = placement.limit;
  if (watcher->request.start_revision == 0)
    watcher->next_revision = std::min(current_revision, limit.max_revision) + 1;
  if (limit.is_idle_above && watcher->next_revision > limit.max_revision)
    watcher->next_revision = std::max(watcher->next_revision, current_revision + 1);
  watcher->hub_index = all_watchers_.size();
  all_watchers_.push_back(watcher.get());
  ++stream->unsynced_watcher_count_;
  ++watcher_count_;
  AssignToGroup(watcher.get());
  if (NeedsRevisionBelow(*watcher, compact_revision)) late_watchers_.push_back(watcher.get());
  if (shard_state != nullptr && FindSafeStart(shard_state->map(), watcher->request.start_revision))
    has_leaving_watchers_ = true;
  watchers.emplace(id, std::move(watcher));
  return {Rejection::kNone, id, std::move(placement)};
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
  SYNOD_CHECK(stream->unsynced_watcher_count_ == 0 && !stream->is_in_progress_queue());
}

void Hub::Resume(Stream* stream) {
  if (!std::exchange(stream->full_, false)) return;
  // If any watcher is behind, resume all watchers of the stream as unsynced. Otherwise, the
  // up-to-date watchers could fill the stream again and starve the lagging ones.
  bool any_unsynced = false;
  for (const auto& [id, watcher] : stream->watchers_)
    any_unsynced = any_unsynced || watcher->next_revision <= current_revision_;
  for (const auto& [id, watcher] : stream->watchers_) {
    has_leaving_watchers_ |= watcher->limit.is_final;
    if (watcher->state == State::kBlocked)
      any_unsynced ? AddUnsynced(watcher.get()) : AddSynced(watcher.get(), current_revision_ + 1);
  }
}

void Hub::RequestProgress(Stream* stream) {
  QueueProgress(stream, stream->progress_requested_);
}

void Hub::OnProgressTimer(Stream* stream) {
  QueueProgress(stream, stream->progress_due_);
}

void Hub::RequestCheckpoint(Stream* stream) {
  QueueProgress(stream, stream->checkpoint_requested_);
}

void Hub::QueueProgress(Stream* stream, bool& reason) {
  if (stream->watchers_.empty()) return;
  if (!stream->is_in_progress_queue()) progress_queue_.push_back(stream);
  reason = true;
}

// Watcher state transitions. See hub.h for the states, and for groups, lanes and pages.

void Hub::AssignToGroup(Watcher* watcher) {
  if (watcher->stream->full_) return SetState(watcher, State::kBlocked);
  watcher->next_revision > current_revision_ ? AddSynced(watcher, current_revision_ + 1)
                                             : AddUnsynced(watcher);
}

void Hub::AddUnsynced(Watcher* watcher) {
  Lane& lane = LaneOf(*watcher);
  const bool can_join = lane.unsynced.size() > 0 &&
                        watcher->next_revision >= lane.unsynced.next_revision() +
                                                      (lane.unsynced.is_mid_revision() ? 1 : 0);
  if (can_join) {
    lane.unsynced.Add(watcher);
    SetState(watcher, State::kUnsynced);
  } else {
    lane.waiting.Add(watcher);
    SetState(watcher, State::kWaiting);
  }
}

void Hub::AddSynced(Watcher* watcher, kv::Revision next_revision) {
  if (synced_group_.size() == 0) synced_group_.SkipTo(next_revision);
  watcher->throttled = false;
  synced_group_.Add(watcher);
  SetState(watcher, State::kSynced);
}

kv::Revision Hub::NextRevisionOf(const Watcher& watcher) const {
  if (watcher.state == State::kWaiting || watcher.state == State::kBlocked)
    return watcher.next_revision;
  const Lane& lane = watcher.throttled ? throttled_lane_ : normal_lane_;
  const WatcherGroup& group = watcher.state == State::kSynced ? synced_group_ : lane.unsynced;
  return std::min(watcher.eviction_revision,
                  std::max(watcher.next_revision, group.first_undelivered_revision()));
}

void Hub::RemoveFromGroup(Watcher* watcher) {
  Lane& lane = LaneOf(*watcher);
  if (watcher->state == State::kWaiting) return lane.waiting.Remove(watcher);
  if (watcher->state == State::kBlocked) return;
  WatcherGroup& group = watcher->state == State::kSynced ? synced_group_ : lane.unsynced;
  watcher->next_revision = NextRevisionOf(*watcher);
  group.Remove(watcher);
}

void Hub::SetState(Watcher* watcher, State state) {
  size_t& unsynced_count = watcher->stream->unsynced_watcher_count_;
  if (watcher->state != State::kSynced) --unsynced_count;
  if (state != State::kSynced) ++unsynced_count;
  watcher->state = state;
}

void Hub::Destroy(Watcher* watcher) {
  RemoveFromGroup(watcher);
  if (watcher->state != State::kSynced) --watcher->stream->unsynced_watcher_count_;
  --watcher_count_;
  SYNOD_CHECK(all_watchers_[watcher->hub_index] == watcher);
  all_watchers_.back()->hub_index = watcher->hub_index;
  all_watchers_[watcher->hub_index] = all_watchers_.back();
  all_watchers_.pop_back();
  std::erase(late_watchers_, watcher);
  if (watcher_memory_ != nullptr) {
    watcher_memory_->Resize(watcher->stream->memory_owner(), MemoryUsageOf(watcher->request), 0);
  }
  Stream& stream = *watcher->stream;
  const int64_t id = watcher->request.id;
  stream.watchers_.erase(id);
  if (stream.watchers_.empty() && stream.is_in_progress_queue()) {
    stream.progress_requested_ = stream.progress_due_ = stream.checkpoint_requested_ = false;
    std::erase(progress_queue_, &stream);
  }
}

void Hub::AdmitWaitingWatchers(Lane& lane) {
  if (lane.unsynced.size() > 0 || lane.waiting.size() == 0) return;
  std::vector<Watcher*> admitted_watchers;
  lane.waiting.VisitAll(
      [&](IndexedRange* range) { admitted_watchers.push_back(static_cast<Watcher*>(range)); });
  kv::Revision first_revision =
      current_revision_ + 1;  // A throttled watcher may start at a future revision.
  for (const Watcher* watcher : admitted_watchers)
    first_revision = std::min(first_revision, watcher->next_revision);
  lane.unsynced.SkipTo(first_revision);
  for (Watcher* watcher : admitted_watchers) {
    lane.waiting.Remove(watcher);
    lane.unsynced.Add(watcher);
    SetState(watcher, State::kUnsynced);
  }
}

void Hub::PromoteCaughtUpWatchers(Lane& lane) {
  WatcherGroup& unsynced = lane.unsynced;
  if (unsynced.is_mid_revision() ||
      unsynced.next_revision() <
          synced_group_.next_revision() + (synced_group_.is_mid_revision() ? 1 : 0))
    return;
  // Do not promote throttled watchers that are ahead of the synced group. The synced group would
  // waste time matching them against revisions that they have already read.
  if (&lane == &throttled_lane_ && unsynced.next_revision() > synced_group_.next_revision()) return;
  std::vector<Watcher*> caught_up_watchers;
  unsynced.VisitAll([&](Watcher* watcher) { caught_up_watchers.push_back(watcher); });
  for (Watcher* watcher : caught_up_watchers) {
    RemoveFromGroup(watcher);
    AddSynced(watcher, unsynced.next_revision());
  }
}

// Event delivery.

Hub::RunResult Hub::RunOnce(const kv::ReadView& view, const PinnedHistory* pinned) {
  current_revision_ = std::max(current_revision_, view.revision());
  const bool has_shard_state = view.shard_state() != nullptr;
  if (has_shard_state) UpdatePlacements(view);
  for (Watcher* watcher : std::exchange(late_watchers_, {})) {
    watcher->stream->OnCompacted(*watcher, view.compact_revision());
    Destroy(watcher);
  }
  if (synced_group_.size() == 0) synced_group_.SkipTo(current_revision_ + 1);
  bool is_readable = ReadPage(synced_group_, view, pinned);
  ThrottleMostExpensiveWatchers(synced_group_);
  for (Lane* lane : {&normal_lane_, &throttled_lane_}) {
    AdmitWaitingWatchers(*lane);
    if (!is_readable || lane->unsynced.size() == 0) continue;
    is_readable = ReadPage(lane->unsynced, view, pinned);
    if (lane == &normal_lane_) ThrottleMostExpensiveWatchers(lane->unsynced);
    PromoteCaughtUpWatchers(*lane);
  }
  if (!is_readable) return RunResult::kUnreadable;
  if (has_shard_state) UpdatePlacements(view);
  if (synced_group_.next_revision() > current_revision_) SendPendingProgress();
  const bool has_more = synced_group_.next_revision() <= current_revision_ ||
                        normal_lane_.can_advance() || throttled_lane_.can_advance();
  return has_more ? RunResult::kMore : RunResult::kIdle;
}

void Hub::ThrottleMostExpensiveWatchers(WatcherGroup& group) {
  for (Watcher* watcher : group.TakeMostExpensiveWatchers()) {
    RemoveFromGroup(watcher);
    watcher->throttled = true;
    AddUnsynced(watcher);
  }
}

kv::Revision Hub::MinNextRevision(kv::Revision first_readable) const {
  kv::Revision revision = Watcher::kNever;
  for (const Watcher* watcher : all_watchers_) {
    if (NeedsRevisionBelow(*watcher, revision) && !NeedsRevisionBelow(*watcher, first_readable))
      revision = NextRevisionOf(*watcher);
  }
  return revision;
}

bool Hub::ReadPage(WatcherGroup& group, const kv::ReadView& view, const PinnedHistory* pinned) {
  const std::shared_ptr<const kv::ReadView> older_view =
      pinned == nullptr ? nullptr : pinned->Find(group.next_revision());
  const kv::ReadView& source = older_view == nullptr ? view : *older_view;

  // Before reading, cancel the unsynced watchers that need compacted revisions. The synced group is
  // exempt: it may briefly fall behind the compaction revision.
  const kv::Revision first_readable = source.compact_revision();
  if (&group != &synced_group_ && !group.is_mid_revision() &&
      group.next_revision() < first_readable) {
    CancelCompactedWatchers(group, first_readable, view.compact_revision());
  }
  if (group.size() == 0) return true;
  const kv::Error error = group.Read(source);
  if (error == kv::Error::kCompacted) {
    if (group.next_revision() < first_readable)
      CancelCompactedWatchers(group, first_readable, view.compact_revision());
    return true;
  }
  if (error != kv::Error::kNone) {
    read_error_ = error;
    return false;
  }
  if (!group.is_mid_revision()) Deliver(group);
  return true;
}

void Hub::Deliver(WatcherGroup& group) {
  const std::vector<Watcher*> pending_watchers = group.TakePendingWatchers();
  std::vector<Stream*> full_streams;
  for (Watcher* watcher : pending_watchers) {
    const bool was_writable = !watcher->stream->full_;
    DeliverTo(watcher, group);
    if (watcher->eviction_reason == Watcher::Eviction::kReadsAlone) DeliverLargeRevision(watcher);
    if (was_writable && watcher->stream->full_) full_streams.push_back(watcher->stream);
  }
  group.ClearEvents();
  for (Watcher* watcher : pending_watchers) {
    if (watcher->eviction_reason != Watcher::Eviction::kNone) HandleEviction(watcher);
  }
  for (const Stream* stream : full_streams) {
    for (const auto& [id, watcher] : stream->watchers_) {
      if (watcher->state == State::kBlocked) continue;
      RemoveFromGroup(watcher.get());
      AssignToGroup(watcher.get());
    }
  }
}

void Hub::DeliverTo(Watcher* watcher, const WatcherGroup& group) {
  Stream& stream = *watcher->stream;
  group.FindEvents(*watcher, /*first_only=*/stream.full_, events_);
  if (events_.empty()) return;
  if (!stream.full_ && stream.Deliver(*watcher, events_)) {
    watcher->sent_events_since_timer = true;
    // Without this check, a replay would read its next page only to discard it.
    const bool is_replaying =
        &group != &synced_group_ && group.next_revision() <= current_revision_;
    stream.full_ = is_replaying && stream.PauseIfFull();
    return;
  }
  stream.full_ = true;
  watcher->eviction_reason = Watcher::Eviction::kDeferred;
  watcher->eviction_revision = events_.front()->revision;
}

void Hub::DeliverLargeRevision(Watcher* watcher) {
  Stream& stream = *watcher->stream;
  const bool was_full = std::exchange(stream.full_, true);
  if (was_full || !stream.DeliverLargeRevision(*watcher, watcher->eviction_revision)) return;
  watcher->sent_events_since_timer = true;
  watcher->next_revision =
      std::max(watcher->eviction_revision, watcher->request.replayed_revision) + 1;
  watcher->eviction_revision = watcher->next_revision;
}

void Hub::HandleEviction(Watcher* watcher) {
  if (watcher->eviction_reason == Watcher::Eviction::kCompacted) {
    watcher->stream->OnCompacted(*watcher, watcher->eviction_revision + 1);
    return Destroy(watcher);
  }
  // The limit may have been raised while the group was reading a long revision.
  const bool is_at_limit = watcher->eviction_reason == Watcher::Eviction::kAtLimit &&
                           watcher->eviction_revision > watcher->limit.max_revision;
  RemoveFromGroup(watcher);
  if (is_at_limit) return SetState(watcher, State::kBlocked);
  AssignToGroup(watcher);
}

bool Hub::NeedsRevisionBelow(const Watcher& watcher, kv::Revision revision) const {
  const kv::Revision next_revision = NextRevisionOf(watcher);
  if (watcher.limit.is_idle_above && next_revision > watcher.limit.max_revision) return false;
  return next_revision < revision;
}

void Hub::CancelCompactedWatchers(WatcherGroup& group, kv::Revision first_readable,
                                  kv::Revision compact_revision) {
  std::vector<Watcher*> compacted_watchers;
  group.VisitAll([&](Watcher* watcher) {
    if (NeedsRevisionBelow(*watcher, first_readable)) compacted_watchers.push_back(watcher);
  });
  for (Watcher* watcher : compacted_watchers) {
    watcher->stream->OnCompacted(*watcher, compact_revision);
    Destroy(watcher);
  }
  group.ClearEvents();
  group.SkipTo(first_readable);
}

void Hub::SendPendingProgress() {
  std::vector<Stream*> streams;
  streams.swap(progress_queue_);
  for (Stream* stream : streams) {
    if (!TrySendProgress(stream)) progress_queue_.push_back(stream);
  }
}

bool Hub::HasStarted(const Watcher& watcher) const {
  return watcher.request.start_revision <=
         ProgressOf(watcher) + (watcher.request.is_resumed ? 1 : 0);
}

kv::Revision Hub::ProgressOf(const Watcher& watcher) const {
  return std::min(current_revision_, watcher.limit.max_revision);
}

bool Hub::TrySendProgress(Stream* stream) {
  kv::Revision min_progress = current_revision_;
  for (const auto& [id, watcher] : stream->watchers_) {
    min_progress = std::min(min_progress, ProgressOf(*watcher));
    const bool has_started = HasStarted(*watcher);
    // In a sharded cluster, a future start revision may just have come from another shard.
    if (!has_started && !is_sharded_) stream->progress_requested_ = false;
    if (!stream->progress_due_ || !watcher->request.progress_notify) continue;
    const bool sent_events_since_timer = std::exchange(watcher->sent_events_since_timer, false);
    if (!sent_events_since_timer && has_started && watcher->state == State::kSynced) {
      stream->OnProgress(watcher.get(), ProgressOf(*watcher));
    }
  }
  stream->progress_due_ = false;
  if (stream->unsynced_watcher_count_ > 0) return !stream->is_in_progress_queue();
  if (std::exchange(stream->checkpoint_requested_, false)) stream->OnCheckpoint(min_progress);
  if (std::exchange(stream->progress_requested_, false))
    SendRequestedProgress(stream, min_progress);
  return true;
}

// The Go client applies a notification for the stream to every watcher, even backward.
void Hub::SendRequestedProgress(Stream* stream, kv::Revision min_progress) {
  const auto is_covered = [&](const auto& entry) {
    return HasStarted(*entry.second) && ProgressOf(*entry.second) == min_progress;
  };
  if (!is_sharded_ || std::ranges::all_of(stream->watchers_, is_covered))
    return stream->OnProgress(nullptr, min_progress);
  for (const auto& [id, watcher] : stream->watchers_) {
    if (HasStarted(*watcher)) stream->OnProgress(watcher.get(), ProgressOf(*watcher));
  }
}

// Sharding.

kv::Revision Hub::RevisionFor(const Stream& stream, int64_t id, const kv::ReadView& view) const {
  const auto found = stream.watchers_.find(id);
  if (view.shard_state() == nullptr || found == stream.watchers_.end()) return view.revision();
  return std::min(view.revision(), PlacementOf(*found->second, view).limit.max_revision);
}

WatcherPlacement Hub::PlacementOf(const Watcher& watcher, const kv::ReadView& view) const {
  // The group's cursor can pass the watcher's limit. The revisions above the limit do not count as
  // delivered, because another shard may have events in them.
  kv::Revision next_revision = NextRevisionOf(watcher);
  if (next_revision > watcher.limit.max_revision)
    next_revision = std::max(watcher.limit.max_revision + 1, watcher.request.start_revision);
  return PlaceWatcher(*view.shard_state(), watcher.lower(), watcher.upper(), next_revision);
}

void Hub::UpdatePlacements(const kv::ReadView& view) {
  const shardpb::ShardMap& map = view.shard_state()->map();
  const int64_t version = map.version();
  const bool is_new_map = map_version_ != version;
  if (!has_leaving_watchers_ && !is_new_map) return;
  map_version_ = version;
  has_leaving_watchers_ = false;
  is_sharded_ = kv::IsSharded(view.shard_state());
  std::set<const Stream*> checkpointed_streams;
  // Destroy() fills the gap with the last watcher, which has then been visited.
  for (size_t i = all_watchers_.size(); i-- > 0;) {
    Watcher* const watcher = all_watchers_[i];
    if (const auto safe_start = FindSafeStart(map, watcher->request.start_revision)) {
      watcher->stream->OnCompacted(*watcher, std::max(*safe_start, view.compact_revision()));
      Destroy(watcher);
      continue;
    }

    const RevisionLimit& limit = watcher->limit;
    if (is_new_map || (limit.is_final && NextRevisionOf(*watcher) > limit.max_revision)) {
      UpdatePlacement(watcher, view, checkpointed_streams);
    } else if (limit.is_final && watcher->state != State::kBlocked) {
      has_leaving_watchers_ = true;
    }
  }
}

// A balancer may reopen the stream at the first redirect. It would otherwise restore the stream's
// idle watchers at old revisions, which the compaction that follows a move may have removed.
void Hub::SendCheckpointBeforeMove(Stream* stream) {
  kv::Revision revision = current_revision_;
  for (const auto& [id, watcher] : stream->watchers_)
    revision = std::min({revision, NextRevisionOf(*watcher) - 1, watcher->limit.max_revision});
  stream->OnCheckpoint(revision);
}

void Hub::UpdatePlacement(Watcher* watcher, const kv::ReadView& view,
                          std::set<const Stream*>& checkpointed_streams) {
  using enum WatcherPlacement::Kind;
  const WatcherPlacement placement = PlacementOf(*watcher, view);
  const kv::Revision next_revision = NextRevisionOf(*watcher);
  // The synced group reads below the compaction revision, but the keys may have been in another
  // shard at such a revision. The map records only a range's latest move.
  const bool may_miss_events = placement.kind == kLocal && placement.limit.is_final &&
                               next_revision <= placement.limit.max_revision &&
                               next_revision < view.compact_revision();
  if (placement.kind == kCompacted || may_miss_events) {
    watcher->stream->OnCompacted(*watcher,
                                 std::max(placement.redirect.revision, view.compact_revision()));
    return Destroy(watcher);
  }
  if (placement.kind != kLocal) {
    if (checkpointed_streams.insert(watcher->stream).second)
      SendCheckpointBeforeMove(watcher->stream);
    watcher->stream->OnMoved(*watcher, placement);
    return Destroy(watcher);
  }
  watcher->limit = placement.limit;
  has_leaving_watchers_ |= placement.limit.is_final;
  if (watcher->state == State::kBlocked && next_revision <= placement.limit.max_revision)
    AssignToGroup(watcher);
}

}  // namespace synod::watch
