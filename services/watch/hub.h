// The watchers of a node's clients: reads the changes of the store once for all whom they concern.
//
//   live      has heard everything up to a moment ago
//   behind    reads the history together with others, from where the one that is furthest back was
//   waiting   for that to end, since it begins further back than they have come
//   held      its stream has no room
//
// So a watcher that is slow, or begins in the past, costs a place in the history and holds up
// nobody; and the work for a change grows with those whom it concerns.
//
// Watchers that are not live catch up in one of two lanes. If one principal's watchers make a page
// too expensive (ReadLimits::page_visits), they move to the throttled lane until they have caught
// up. The live watchers and each lane get one page per turn.
//
// Invariants, of each watcher: it hears each change that it asked for once, in the order in which
// they were made, all of one revision together, or that it has ended and why. A notice of progress
// comes behind everything up to its revision.
//
// Not thread-safe; no clock, thread or socket of its own.
#ifndef SYNOD_SERVICES_WATCH_HUB_H_
#define SYNOD_SERVICES_WATCH_HUB_H_

#include <cstddef>
#include <cstdint>
#include <vector>

#include "common/base/fair_share.h"
#include "services/kv/state_machine.h"
#include "services/kv/types.h"
#include "services/watch/watcher.h"
#include "services/watch/watcher_group.h"

namespace synod::watch {

class Hub {
 public:
  explicit Hub(const EventEncoder& encode, const ReadLimits& limits = {})
      : synced_(WatcherGroup::Kind::kSynced, encode, limits),
        normal_(encode, limits),
        throttled_(encode, limits) {}

  // The memory for all watchers, divided among clients by FairShare.
  static constexpr size_t kMaxWatcherBytes = 256 << 20;

  // kTooMany: the client's share of the watcher memory is used up.
  enum class Rejection : uint8_t { kNone, kEmptyRange, kDuplicateId, kMemoryLimit };
  struct CreateResult {
    Rejection rejection = Rejection::kNone;
    int64_t id = -1;
  };
  // The stream hears of it from the next Turn on, and outlives it or calls Close. `now` is the
  // store's revision.
  CreateResult Create(Stream* stream, WatchRequest request, kv::Revision now);

  // False when there is none.
  bool Cancel(Stream* stream, int64_t id);

  // Those that it has.
  std::vector<const Watcher*> WatchersOf(const Stream& stream) const;

  // Ends all its watchers. It hears nothing more.
  void Close(Stream* stream);

  // The stream has room again.
  void Resume(Stream* stream);

  // Tells the stream how far it has heard, at the end of a turn, if it has watchers: all of them
  // together as soon as they are live, unless one begins later; or each that wants to hear of it,
  // is live, and was told nothing since the last time.
  void RequestProgress(Stream* stream);
  void OnProgressTimer(Stream* stream);

  enum class RunResult : uint8_t { kIdle, kMore, kUnreadable };
  // Reads a page for those who are live and one for each lane. `view` is never older
  // than the last one. kMore: there is more to read; kIdle: not until the store changes, or one of
  // the calls above; kUnreadable: the store cannot be read, and nobody will hear anything more.
  RunResult RunOnce(const kv::ReadView& view);

  size_t size() const { return size_; }

 private:
  using State = Watcher::State;

  // Watchers that catch up with the live ones.
  struct Lane {
    Lane(const EventEncoder& encode, const ReadLimits& limits)
        : unsynced(WatcherGroup::Kind::kUnsynced, encode, limits) {}
    bool empty() const { return unsynced.size() == 0 && waiting.size() == 0; }

    WatcherGroup unsynced;
    bool isolated = false;  // `behind` has a single watcher, and no other may join it.
    RangeIndex waiting;
  };

  Lane& LaneOf(const Watcher& watcher) { return watcher.throttled ? throttled_ : normal_; }

  // Where the watcher waits for what it has not heard.
  void Enroll(Watcher* watcher);
  void AddUnsynced(Watcher* watcher);
  // `next`: where the live ones go on if there is none; the watcher has heard everything below.
  void AddSynced(Watcher* watcher, kv::Revision next);
  void Withdraw(Watcher* watcher);
  void SetState(Watcher* watcher, State state);
  void Destroy(Watcher* watcher);

  // False when the store is unreadable.
  bool ReadPage(WatcherGroup& group, const kv::ReadView& view);
  void Deliver(WatcherGroup& group);
  // Gives it what the page has for it, or has it leave before that.
  void DeliverTo(Watcher* watcher, const WatcherGroup& group);
  void HandleEviction(Watcher* watcher);
  void CancelCompacted(WatcherGroup& group, kv::Revision compact_revision);

  void ThrottleMostExpensive(WatcherGroup& group);
  void AdmitWaiting(Lane& lane);
  void PromoteCaughtUp(Lane& lane);
  void SendProgress();
  // False when it has to wait.
  bool SendProgress(Stream* stream);

  kv::Revision newest_ = 0;  // of the store, as far as known
  WatcherGroup synced_;
  Lane normal_;
  Lane throttled_;
  std::vector<Stream*> progress_queue_;  // of their progress
  std::vector<const Event*> events_;     // of one watcher
  size_t size_ = 0;
  FairShare memory_{kMaxWatcherBytes};
};

}  // namespace synod::watch

#endif  // SYNOD_SERVICES_WATCH_HUB_H_
