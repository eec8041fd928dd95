// Manages the watchers of one thread. Each change is read from the store once per group of watchers
// and dispatched to the matching watchers. A watcher is in one of four states:
//
//   synced    follows new revisions as they are applied
//   unsynced  reads history in a group, starting at the lowest revision that the group needs
//   waiting   needs a revision that the unsynced group has already read; joins the next group
//   blocked   belongs to a stream whose buffer is full, or has an event above its RevisionLimit
//
// A watcher that is slow or starts at an old revision does not delay other watchers. Instead of
// buffering events for such a watcher, the hub remembers the next revision to send. The cost of a
// change is proportional to the number of matching watchers.
//
// The history is the only source of events. No buffer of recent events can overflow, and the events
// are the same on every node, so a client can resume elsewhere after its last revision.
//
// History is read in batches called pages (see watcher_group.h). Unsynced watchers catch up in one
// of two lanes, normal or throttled, and each lane has its own group. PageLimits::max_page_visits
// limits the cost of dispatching a page. If the watchers of one user or IP address cause a page to
// reach that limit, they move to the throttled lane until they have caught up. Each RunOnce() call
// reads one page for the synced group and one for each lane.
//
// Invariants: a watcher receives each matching change exactly once and in order, or is canceled
// with a reason. A watcher's events for one revision are delivered together. A progress
// notification is sent only after all events up to and including its revision have been delivered.
//
// In a sharded cluster, the hub reports no revision above a watcher's RevisionLimit. It places all
// watchers again whenever the shard map has changed (see watcher_placement.h).
//
// Not thread-safe. The hub uses no clocks, threads or sockets.
#ifndef SYNOD_SERVICES_STORE_WATCH_HUB_H_
#define SYNOD_SERVICES_STORE_WATCH_HUB_H_

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <set>
#include <vector>

#include "common/limits/memory_budget.h"
#include "services/store/kv/model/types.h"
#include "services/store/watch/pinned_history.h"
#include "services/store/watch/watcher.h"
#include "services/store/watch/watcher_group.h"

namespace synod::watch {

class Hub {
 public:
  // `watcher_memory`, which the hubs of a node share, must outlive the hub. Null means unlimited.
  explicit Hub(const EventEncoder& encode, const PageLimits& limits = {},
               MemoryBudget* watcher_memory = nullptr)
      : synced_group_(WatcherGroup::Kind::kSynced, encode, limits),
        normal_lane_(encode, limits),
        throttled_lane_(encode, limits),
        watcher_memory_(watcher_memory) {}

  // kMemoryLimit means that the client has exhausted its share of the watcher memory.
  enum class Rejection : uint8_t { kNone, kEmptyRange, kDuplicateId, kMemoryLimit, kWrongShard };
  struct CreateResult {
    Rejection rejection = Rejection::kNone;
    int64_t id = -1;
    WatcherPlacement placement{};  // Explains kWrongShard, and limits the revision of the response.
  };
  // Creates a watcher. Events are delivered to `stream` starting with the next RunOnce() call. The
  // stream must stay alive until the watcher is canceled or Close() is called. The last three
  // arguments must come from one view that is not older than any view passed to RunOnce().
  CreateResult Create(Stream* stream, WatchRequest request, kv::Revision current_revision,
                      const shardpb::ShardState* shard_state = nullptr,
                      kv::Revision compact_revision = 0);

  // Returns the highest revision of `view` that a response for the watcher may report.
  kv::Revision RevisionFor(const Stream& stream, int64_t id, const kv::ReadView& view) const;

  // Cancels a watcher. Returns false if the stream has no watcher with this ID.
  bool Cancel(Stream* stream, int64_t id);

  // Returns the watchers of `stream`.
  std::vector<const Watcher*> WatchersOf(const Stream& stream) const;

  // Cancels all watchers of `stream`. The stream receives no further callbacks.
  void Close(Stream* stream);

  // Unblocks the watchers of `stream`. Call this when the stream has buffer space again.
  void Resume(Stream* stream);

  // These methods schedule progress notifications, which are sent at the end of RunOnce(). They do
  // nothing if the stream has no watchers.
  //
  // RequestProgress() sends one notification for the whole stream once all of its watchers are
  // synced. The request is dropped if any watcher starts at a future revision. OnProgressTimer()
  // notifies each synced watcher that has asked for progress notifications and has received no
  // events since the timer last fired. RequestCheckpoint() is like RequestProgress(), but
  // calls Stream::OnCheckpoint() and is never dropped.
  //
  // In a sharded cluster, if no notification for the whole stream would be true, RequestProgress()
  // notifies each watcher that has started.
  void RequestProgress(Stream* stream);
  void OnProgressTimer(Stream* stream);
  void RequestCheckpoint(Stream* stream);

  enum class RunResult : uint8_t { kIdle, kMore, kUnreadable };
  // Reads one page for the synced group and one for each lane. `view` must not be older than the
  // view passed last time. Compacted revisions are read from `pinned`, if it has them. Returns:
  //   - kMore if there is more to read.
  //   - kIdle if there is no work until the store changes or one of the methods above is called.
  //   - kUnreadable if the store cannot be read. No further events will be delivered.
  RunResult RunOnce(const kv::ReadView& view, const PinnedHistory* pinned = nullptr);
  kv::Error read_error() const { return read_error_; }  // The cause of the last kUnreadable.

  // Returns the lowest revision that a watcher has yet to read. Ignores the watchers that need a
  // revision below `first_readable`, because they will be canceled. Visits all watchers.
  kv::Revision MinNextRevision(kv::Revision first_readable) const;

  size_t size() const { return watcher_count_; }  // May be called from any thread.

 private:
  using State = Watcher::State;

  // Watchers that are catching up with the synced group.
  struct Lane {
    Lane(const EventEncoder& encode, const PageLimits& limits)
        : unsynced(WatcherGroup::Kind::kUnsynced, encode, limits) {}
    bool can_advance() const { return unsynced.size() + waiting.size() > 0; }

    WatcherGroup unsynced;
    RangeIndex waiting;
  };

  Lane& LaneOf(const Watcher& watcher) {
    return watcher.throttled ? throttled_lane_ : normal_lane_;
  }

  // Blocks the watcher if its stream is full. Otherwise, adds it as synced or unsynced, depending
  // on its next revision.
  void AssignToGroup(Watcher* watcher);
  void AddUnsynced(Watcher* watcher);
  // Adds the watcher to the synced group. If the group was empty, the group's next page starts at
  // `next_revision`. The watcher must have received all events below `next_revision`.
  void AddSynced(Watcher* watcher, kv::Revision next_revision);
  void RemoveFromGroup(Watcher* watcher);
  void SetState(Watcher* watcher, State state);
  void Destroy(Watcher* watcher);

  // Returns false if the store is unreadable.
  bool ReadPage(WatcherGroup& group, const kv::ReadView& view, const PinnedHistory* pinned);
  void Deliver(WatcherGroup& group);
  // Delivers the watcher's events from the current page. If the stream is full, marks the watcher
  // for eviction from its group instead. The watcher later resumes at the first of these events.
  void DeliverTo(Watcher* watcher, const WatcherGroup& group);
  static void DeliverLargeRevision(Watcher* watcher);
  void HandleEviction(Watcher* watcher);  // Cancels or reassigns a watcher marked for eviction.
  // Cancels the watchers that need a revision below `first_readable`, which is at most
  // `compact_revision`.
  void CancelCompactedWatchers(WatcherGroup& group, kv::Revision first_readable,
                               kv::Revision compact_revision);
  bool NeedsRevisionBelow(const Watcher& watcher, kv::Revision revision) const;

  void ThrottleMostExpensiveWatchers(WatcherGroup& group);
  void AdmitWaitingWatchers(Lane& lane);  // Starts the lane's next unsynced group.
  void PromoteCaughtUpWatchers(Lane& lane);
  void QueueProgress(Stream* stream, bool& reason);  // Sets `reason`, a flag of `stream`.
  void SendPendingProgress();
  // Returns false if the notification must wait for unsynced watchers.
  bool TrySendProgress(Stream* stream);
  // Notifies the whole stream if `min_progress` is true of every watcher, or else each watcher.
  void SendRequestedProgress(Stream* stream, kv::Revision min_progress);
  bool HasStarted(const Watcher& watcher) const;  // False if it starts at a future revision.
  kv::Revision ProgressOf(const Watcher& watcher) const;  // What it reports once it is synced.
  kv::Revision NextRevisionOf(const Watcher& watcher) const;

  // These methods require that `view` has a shard state. UpdatePlacements() applies a new map, and
  // cancels the watchers that have reached their final limit or start at an unordered revision.
  void UpdatePlacements(const kv::ReadView& view);
  void UpdatePlacement(Watcher* watcher, const kv::ReadView& view,
                       std::set<const Stream*>& checkpointed_streams);
  void SendCheckpointBeforeMove(Stream* stream);
  WatcherPlacement PlacementOf(const Watcher& watcher, const kv::ReadView& view) const;

  kv::Revision current_revision_ = 0;  // Latest known store revision.
  kv::Error read_error_ = kv::Error::kNone;
  WatcherGroup synced_group_;
  Lane normal_lane_;
  Lane throttled_lane_;
  std::vector<Stream*> progress_queue_;  // Streams with a pending progress notification.
  std::vector<const Event*> events_;     // Scratch buffer for one watcher's events.
  std::atomic<size_t> watcher_count_ = 0;
  MemoryBudget* const watcher_memory_;

  std::vector<Watcher*> all_watchers_;
  // New watchers that start at a compacted revision. As in etcd, RunOnce() cancels them, even if
  // that revision is pinned for others.
  std::vector<Watcher*> late_watchers_;
  int64_t map_version_ = -1;  // The latest map by which all watchers have been placed.
  bool is_sharded_ = false;   // According to that map.
  // An unblocked watcher may have a final limit, or a new one may start at an unordered revision.
  bool has_leaving_watchers_ = false;
};

}  // namespace synod::watch

#endif  // SYNOD_SERVICES_STORE_WATCH_HUB_H_
