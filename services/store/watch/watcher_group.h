// A group of watchers that share a cursor into the history. Each change is read once, regardless of
// how many watchers match it.
//
// History is read in pages. A page normally ends at a revision boundary. However, a revision can
// span several pages if it deletes a very large number of keys or matches a very large number of
// watchers. Its events are then buffered until the revision has been read completely.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_STORE_WATCH_WATCHER_GROUP_H_
#define SYNOD_SERVICES_STORE_WATCH_WATCHER_GROUP_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/strings/string_view.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/read/changes.h"
#include "services/store/kv/state_machine.h"
#include "services/store/watch/range_index.h"
#include "services/store/watch/watcher.h"

namespace synod::watch {

// Encodes a change in wire format, with or without the previous key-value pair.
using EventEncoder = std::function<std::string(const kv::Change&, bool with_previous)>;

struct PageLimits {
  // Once a page reaches either target, it ends at the next revision boundary. These targets
  // limit a page to a few milliseconds of work. They also keep responses below the clients' size
  // limit (4 MiB by default), unless a single revision exceeds that limit.
  size_t target_page_changes = 1024;
  size_t target_page_bytes = 512 << 10;
  // In an unsynced group, a page ends after this many changes, even in the middle of a revision.
  // Only large deletes reach this limit.
  size_t max_page_changes = 4096;
  // A visit is a check of one change against one watcher. A page also ends after this many visits,
  // even in the middle of a revision. The other limits do not bound this work, because a visit
  // produces no event if the watcher filters out the change.
  size_t max_page_visits = 64 << 10;
  // The events of a revision are buffered, because they must be delivered together. Beyond this
  // size, the watchers that have no event yet are deferred to a later pass. A watcher whose own
  // events exceed it receives them through Stream::DeliverLargeRevision().
  size_t max_revision_bytes = 4 << 20;
};

class WatcherGroup final : private kv::ChangeReader {
 public:
  enum class Kind : uint8_t {
    // Up to date. To avoid stalling, evicts watchers from the group (without canceling them) if a
    // single revision has too many events for them.
    kSynced,
    kUnsynced,  // Catching up. May read one revision in several pages.
  };

  WatcherGroup(Kind kind, EventEncoder encode, const PageLimits& limits)
      : kind_(kind), encode_(std::move(encode)), limits_(limits) {}

  size_t size() const { return index_.size(); }
  void VisitAll(absl::FunctionRef<void(Watcher*)> visit) const;

  // Returns the first revision that has not been read completely.
  kv::Revision next_revision() const { return cursor_.position.revision; }
  // Returns true if next_revision() has been read partially.
  bool is_mid_revision() const { return mid_revision_; }
  // All events before the returned revision have been delivered. Later events that have already
  // been read are buffered until the current revision is complete.
  kv::Revision first_undelivered_revision() const {
    return mid_revision_ ? page_start_revision_ : next_revision();
  }
  // Moves the cursor to `revision`. Precondition: no watcher needs any of the skipped revisions.
  void SkipTo(kv::Revision revision);

  // Precondition: the first revision that the watcher needs is at least next_revision(). If
  // is_mid_revision() is true, it must be greater than next_revision().
  void Add(Watcher* watcher) { index_.Add(watcher); }
  // Removes the watcher and discards its pending events.
  void Remove(Watcher* watcher);

  // Reads one page. If ReadView::Changes() fails, rewinds to first_undelivered_revision() and
  // returns the error.
  kv::Error Read(const kv::ReadView& view);

  // If the last page reached PageLimits::max_page_visits, finds the page's most-watched key and the
  // principal (user or IP address) with the most watchers on that key, and returns those watchers.
  // Otherwise, returns an empty vector.
  std::vector<Watcher*> TakeMostExpensiveWatchers();

  // Returns the watchers that have pending events or were evicted, and clears the pending list.
  // Precondition: !is_mid_revision().
  std::vector<Watcher*> TakePendingWatchers();
  // Stores the watcher's events in `events`, in order. If `first_only` is set, stores only the
  // first event. The pointers are valid until ClearEvents() is called.
  void FindEvents(const Watcher& watcher, bool first_only, std::vector<const Event*>& events) const;
  void ClearEvents();

 private:
  Interest InterestIn(kv::Revision revision, absl::string_view key, bool is_delete) override;
  bool WantsBulkDelete(kv::Revision revision, absl::string_view lower,
                       absl::string_view upper) override;
  bool WaitsForRepair() const override;
  bool OnLostValue(absl::string_view key) override;
  void OnChange(const kv::Change& change) override;

  // Statistics for one Read() call.
  struct PageStats {
    size_t changes = 0;
    size_t visits = 0;
    std::string busiest_key;
    size_t busiest_key_visits = 0;
    bool hit_visit_limit = false;
  };

  // Visits the watchers whose range contains `key`.
  void VisitWatchersOfKey(absl::string_view key, absl::FunctionRef<void(Watcher*)> visit);
  bool IsPageFull(kv::Revision revision);
  static void ResetPending(Watcher* watcher);
  void Rewind();
  void MarkPending(Watcher* watcher);
  void Evict(Watcher* watcher, Watcher::Eviction reason, kv::Revision revision);
  void DropRevision(kv::Revision revision);  // Discards its events and evicts their watchers.

  const Kind kind_;
  const EventEncoder encode_;
  const PageLimits limits_;
  RangeIndex index_;
  std::string key_successor_;  // Scratch buffer for VisitWatchersOfKey().
  kv::ChangeCursor cursor_;
  bool mid_revision_ = false;
  kv::Revision page_start_revision_ = 0;
  kv::Revision current_revision_ = 0;  // Last revision passed to InterestIn().
  kv::Revision compact_revision_ = 0;  // Compaction revision of the view being read.
  PageStats page_stats_;
  std::vector<Watcher*> matching_watchers_;  // Watchers that may match the current change.

  std::vector<Event> events_;
  size_t event_bytes_ = 0;                  // Total size of events_.
  size_t revision_bytes_ = 0;               // Size of the events of the current revision.
  std::vector<Watcher*> pending_watchers_;  // Removed watchers leave null entries.
};

}  // namespace synod::watch

#endif  // SYNOD_SERVICES_STORE_WATCH_WATCHER_GROUP_H_
