// What one client waits for, and the stream that its events go to.
//
// Not thread-safe: a hub's.
#ifndef SYNOD_SERVICES_WATCH_WATCHER_H_
#define SYNOD_SERVICES_WATCH_WATCHER_H_

#include <cstddef>
#include <cstdint>
#include <limits>
#include <map>
#include <memory>
#include <string>
#include <utility>

#include "absl/strings/string_view.h"
#include "absl/types/span.h"
#include "common/base/client_id.h"
#include "services/kv/types.h"
#include "services/watch/range_index.h"

namespace synod::watch {

class Stream;

// What a client asks for, as etcd means it.
struct WatchRequest {
  int64_t id = 0;  // 0: the hub chooses
  std::string key{};
  std::string range_end{};
  kv::Revision start = 0;  // the first one of interest; 0: what comes next
  bool previous = false;   // also the pair as it was before
  bool puts = true;
  bool deletes = true;
  bool progress = false;  // wants to hear now and then how far it has heard
  bool fragment = false;  // takes the events of one revision in pieces: the stream's affair
};

// A change as it travels: encoded once for all who hear of it.
struct Event {
  kv::Revision revision = 0;
  std::string key{};
  bool deleted = false;
  std::string bytes{};          // empty: nobody wants it without the previous pair
  std::string with_previous{};  // empty: nobody wants it with that
};

class Watcher final : public IndexedRange {
 public:
  Watcher(Stream* owner, WatchRequest watch_request, std::string lower, std::string upper)
      : IndexedRange(std::move(lower), std::move(upper)),
        stream(owner),
        request(std::move(watch_request)),
        next(request.start) {}

  bool Matches(const Event& event) const {
    return event.revision >= next && event.revision < evict_at &&
           (event.deleted ? request.deletes : request.puts) && Contains(event.key);
  }

  // Of `event`, which it wants.
  absl::string_view BytesOf(const Event& event) const {
    return request.previous ? event.with_previous : event.bytes;
  }

  static constexpr kv::Revision kNever = std::numeric_limits<kv::Revision>::max();

  Stream* const stream;
  const WatchRequest request;

  // It has all that concerns it below this revision, and below that of the cohort it is in.
  kv::Revision next;

  // The rest is its cohort's, or the hub's (hub.h).
  enum class State : uint8_t { kSynced, kUnsynced, kWaiting, kBlocked };
  enum class Eviction : uint8_t { kNone, kDeferred, kIsolated, kCompacted, kTooLarge };

  State state = State::kWaiting;
  bool isolated = false;                // reads the history by itself
  bool throttled = false;               // It catches up in the lane for expensive watchers.
  Eviction eviction = Eviction::kNone;  // the cohort, and why
  kv::Revision evict_at = kNever;       // what it is not given any more
  size_t pending_index = 0;             // its number among those for which there are events, from 1
  size_t first_event = 0;               // of these events
  size_t last_event = 0;
  bool sent_events = false;  // something since the last notice of progress
};

// One client's, with many watchers. What it is told goes out in that order.
class Stream {
 public:
  virtual ~Stream() = default;

  // Whose share of the watcher memory the stream uses. Must not change while it has watchers.
  virtual ClientId share() const { return {}; }

  // All of one revision come together. False, and nothing is taken, when there is no room: all the
  // stream's watchers wait for Hub::Resume then, so that none of them gets behind the others.
  virtual bool Deliver(const Watcher& watcher, absl::Span<const Event* const> events) = 0;

  // It has heard everything up to `revision`; all the stream's watchers have when it is null.
  virtual void OnProgress(const Watcher* watcher, kv::Revision revision) = 0;

  // The watcher has ended, since what it would hear next has been compacted; `readable` has not.
  virtual void OnCompacted(const Watcher& watcher, kv::Revision compact_revision) = 0;

  // The watcher has ended: this revision alone has more for it than fits into the memory.
  virtual void OnRevisionTooLarge(const Watcher& watcher, kv::Revision revision) = 0;

 private:
  friend class Hub;

  std::map<int64_t, std::unique_ptr<Watcher>> watchers_;
  int64_t next_id_ = 0;
  size_t unsynced_watchers_ = 0;  // watchers that are not live
  bool full_ = false;
  bool progress_requested_ = false;  // for the progress of all
  bool progress_due_ = false;        // is that of those who want to hear of it
};

}  // namespace synod::watch

#endif  // SYNOD_SERVICES_WATCH_WATCHER_H_
