// A watcher, and the stream interface that receives its events.
//
// Not thread-safe. These objects are accessed only on the thread of the Hub, which dispatches
// events to all watchers. hub.h also describes the watcher states and lanes.
#ifndef SYNOD_SERVICES_STORE_WATCH_WATCHER_H_
#define SYNOD_SERVICES_STORE_WATCH_WATCHER_H_

#include <cstddef>
#include <cstdint>
#include <limits>
#include <map>
#include <memory>
#include <string>
#include <utility>

#include "absl/strings/string_view.h"
#include "absl/types/span.h"
#include "common/base/shared_bytes.h"
#include "common/limits/client_id.h"
#include "services/store/kv/model/types.h"
#include "services/store/watch/range_index.h"
#include "services/store/watch/watcher_placement.h"

namespace synod::watch {

class Stream;

// The parameters of a watch, with the semantics of etcd's WatchCreateRequest.
struct WatchRequest {
  int64_t id = 0;  // If 0, the hub assigns an ID.
  std::string key{};
  std::string range_end{};
  kv::Revision start_revision = 0;  // First revision to watch, or 0 for the next revision.
  bool prev_kv = false;             // Include the previous key-value pair in events.
  bool include_puts = true;
  bool include_deletes = true;
  bool progress_notify = false;  // Send periodic progress notifications.
  bool fragment = false;         // Allow the stream to split a revision across responses.
  // The watcher continues one that existed on another node. It keeps `id` even if that is 0, and it
  // has already received all events below `start_revision`.
  bool is_resumed = false;
  // All events through this revision form one response, which another node has begun to send. Must
  // not exceed the current revision.
  kv::Revision replayed_revision = 0;
  bool keeps_id = false;  // A balancer has assigned `id`, which may be 0.

  bool Includes(bool is_delete) const { return is_delete ? include_deletes : include_puts; }
};

// A change to one key. It is encoded in the wire format once and shared by all watchers that match
// it.
struct Event {
  kv::Revision revision = 0;
  std::string key{};
  bool deleted = false;
  SharedBytes bytes{};               // Encoding without prev_kv. Empty if not needed.
  SharedBytes bytes_with_prev_kv{};  // Encoding with prev_kv. Empty if not needed.
};

class Watcher final : public IndexedRange {
 public:
  Watcher(Stream* owner, WatchRequest watch_request, std::string lower, std::string upper)
      : IndexedRange(std::move(lower), std::move(upper)),
        stream(owner),
        request(std::move(watch_request)),
        next_revision(request.start_revision) {}

  bool Matches(const Event& event) const {
    return event.revision >= next_revision && event.revision < eviction_revision &&
           request.Includes(event.deleted) && Contains(event.key);
  }

  // Returns the encoding of `event` that this watcher requested. The event must match the watcher.
  const SharedBytes& SharedBytesOf(const Event& event) const {
    return request.prev_kv ? event.bytes_with_prev_kv : event.bytes;
  }
  absl::string_view BytesOf(const Event& event) const { return SharedBytesOf(event).view(); }

  static constexpr kv::Revision kNever = std::numeric_limits<kv::Revision>::max();

  Stream* const stream;
  const WatchRequest request;

  // The watcher has received all matching events below this revision. The field is not updated for
  // every event, so the watcher's actual position is the maximum of this field and its
  // WatcherGroup's first_undelivered_revision().
  kv::Revision next_revision;

  // The remaining fields are managed by WatcherGroup and Hub (see hub.h). A group reads history in
  // pages and may evict a watcher, which leaves the group at the end of the current page. The
  // watcher then catches up in an unsynced group (kDeferred), is canceled (kCompacted), receives
  // one revision from its stream (kReadsAlone), or is blocked at its `limit` (kAtLimit).
  enum class State : uint8_t { kSynced, kUnsynced, kWaiting, kBlocked };
  enum class Eviction : uint8_t { kNone, kDeferred, kCompacted, kReadsAlone, kAtLimit };

  RevisionLimit limit;   // Finite if this shard has frozen or moved any of the keys.
  size_t hub_index = 0;  // Index in the hub's list of all watchers.
  State state = State::kWaiting;
  bool throttled = false;                      // Catches up in the hub's throttled lane.
  Eviction eviction_reason = Eviction::kNone;  // Why the watcher must leave its group.
  kv::Revision eviction_revision = kNever;     // First revision that the group will not deliver.
  size_t pending_index = 0;                    // 1-based index in the group's pending list, or 0.
  size_t first_event_index = 0;                // Bounds of this watcher's events in the page.
  size_t last_event_index = 0;
  kv::Revision last_event_revision = 0;
  size_t revision_bytes = 0;             // Size of the watcher's events of `last_event_revision`.
  bool sent_events_since_timer = false;  // Cleared whenever the progress timer fires.
};

// A client's watch stream, which can have many watchers. Implementations must send responses in the
// order in which the methods below are called.
class Stream {
 public:
  virtual ~Stream() = default;

  // Returns the client that is charged for the memory of this stream's watchers. The result must
  // not change while the stream has watchers.
  virtual ClientId memory_owner() const { return {}; }

  // Delivers events to a watcher. The events of one revision always arrive together. If the stream
  // is full, returns false without consuming any event. All watchers of the stream are then blocked
  // until Hub::Resume(), so that none of them falls behind the others.
  virtual bool Deliver(const Watcher& watcher, absl::Span<const Event* const> events) = 0;

  // Returns true if the stream is full. As after a failed Deliver() call, the stream must then call
  // Hub::Resume() once it has room.
  virtual bool PauseIfFull() { return false; }

  // Reports that `watcher` has received all events through `revision`. If `watcher` is null, the
  // report applies to all watchers of the stream.
  virtual void OnProgress(const Watcher* watcher, kv::Revision revision) = 0;

  // Responds to Hub::RequestCheckpoint(), and also precedes OnMoved(). All watchers have received
  // all events through `revision`.
  virtual void OnCheckpoint(kv::Revision /*revision*/) {}

  // Reports that the watcher was canceled because its next revision has been compacted.
  // `compact_revision` is the oldest revision that can still be watched.
  virtual void OnCompacted(const Watcher& watcher, kv::Revision compact_revision) = 0;

  // Reports that the watcher was canceled because its keys are in another shard or in several. It
  // has received all events through placement.limit.max_revision. Called only in a sharded cluster.
  virtual void OnMoved(const Watcher& /*watcher*/, const WatcherPlacement& /*placement*/) {}

  // Asks the stream to read and deliver the watcher's events of `revision`, which is too large for
  // the hub to buffer. Returns false if the stream cannot start yet. In both cases, all watchers of
  // the stream are blocked until Hub::Resume(). If the watcher's `replayed_revision` is higher than
  // `revision`, the response must extend through that revision.
  virtual bool DeliverLargeRevision(const Watcher& watcher, kv::Revision revision) = 0;

  // Returns true if DeliverLargeRevision() reads the events on another thread. The hub then uses it
  // for a revision with a damaged value, instead of waiting for the repair.
  virtual bool reads_in_background() const { return false; }

  // Makes automatically assigned watcher IDs start at `id`. Precondition: 0 <= id <= 2^62.
  void set_next_watcher_id(int64_t id) { next_id_ = id; }

 private:
  friend class Hub;

  bool is_in_progress_queue() const {
    return progress_requested_ || progress_due_ || checkpoint_requested_;
  }

  std::map<int64_t, std::unique_ptr<Watcher>> watchers_;
  int64_t next_id_ = 0;
  size_t unsynced_watcher_count_ = 0;  // Number of watchers in any state but kSynced.
  bool full_ = false;
  bool progress_requested_ = false;    // Set by Hub::RequestProgress().
  bool progress_due_ = false;          // Set by Hub::OnProgressTimer().
  bool checkpoint_requested_ = false;  // Set by Hub::RequestCheckpoint().
};

}  // namespace synod::watch

#endif  // SYNOD_SERVICES_STORE_WATCH_WATCHER_H_
