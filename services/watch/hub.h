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

#include "common/fair_share.h"
#include "services/kv/state_machine.h"
#include "services/kv/types.h"
#include "services/watch/cohort.h"
#include "services/watch/watcher.h"

namespace synod::watch {

class Hub {
 public:
  explicit Hub(const Encode& encode, const ReadLimits& limits = {})
      : live_(Cohort::Pace::kLive, encode, limits),
        normal_(encode, limits),
        throttled_(encode, limits) {}

  // The memory for all watchers, divided among clients by FairShare.
  static constexpr size_t kMaxWatcherBytes = 256 << 20;

  // kTooMany: the client's share of the watcher memory is used up.
  enum class Refusal : uint8_t { kNone, kEmptyRange, kDuplicateId, kTooMany };
  struct Created {
    Refusal refusal = Refusal::kNone;
    int64_t id = -1;
  };
  // The stream hears of it from the next Turn on, and outlives it or calls Close. `now` is the
  // store's revision.
  Created Create(Stream* stream, WatchRequest request, kv::Revision now);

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
  void AskProgress(Stream* stream);
  void ProgressIsDue(Stream* stream);

  enum class Next : uint8_t { kIdle, kMore, kUnreadable };
  // Reads a page for those who are live and one for each lane. `view` is never older
  // than the last one. kMore: there is more to read; kIdle: not until the store changes, or one of
  // the calls above; kUnreadable: the store cannot be read, and nobody will hear anything more.
  Next Turn(const kv::ReadView& view);

  size_t size() const { return size_; }

 private:
  using Place = Watcher::Place;

  // Watchers that catch up with the live ones.
  struct Lane {
    Lane(const Encode& encode, const ReadLimits& limits)
        : behind(Cohort::Pace::kBehind, encode, limits) {}
    bool empty() const { return behind.size() == 0 && waiting.size() == 0; }

    Cohort behind;
    bool alone = false;  // `behind` has a single watcher, and no other may join it.
    RangeIndex waiting;
  };

  Lane& LaneOf(const Watcher& watcher) { return watcher.throttled ? throttled_ : normal_; }

  // Where the watcher waits for what it has not heard.
  void Settle(Watcher* watcher);
  void FallBehind(Watcher* watcher);
  // `next`: where the live ones go on if there is none; the watcher has heard everything below.
  void GoLive(Watcher* watcher, kv::Revision next);
  void Unsettle(Watcher* watcher);
  void SetPlace(Watcher* watcher, Place place);
  void End(Watcher* watcher);

  // False when the store is unreadable.
  bool ReadPage(Cohort& cohort, const kv::ReadView& view);
  void Deliver(Cohort& cohort);
  // Gives it what the page has for it, or has it leave before that.
  void DeliverTo(Watcher* watcher, const Cohort& cohort);
  void Leave(Watcher* watcher);
  void EndCompacted(Cohort& cohort, kv::Revision readable);

  void ThrottleMostExpensive(Cohort& cohort);
  void BoardWaiting(Lane& lane);
  void ArriveBehind(Lane& lane);
  void TellProgress();
  // False when it has to wait.
  bool TellProgress(Stream* stream);

  kv::Revision newest_ = 0;  // of the store, as far as known
  Cohort live_;
  Lane normal_;
  Lane throttled_;
  std::vector<Stream*> to_tell_;      // of their progress
  std::vector<const Event*> events_;  // of one watcher
  size_t size_ = 0;
  FairShare memory_{kMaxWatcherBytes};
};

}  // namespace synod::watch

#endif  // SYNOD_SERVICES_WATCH_HUB_H_
