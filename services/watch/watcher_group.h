// Watchers that read the history together: each change is looked at once, whoever it concerns.
//
// History is read in pages. A page normally ends between two revisions. A revision with a very
// large delete or very many watchers takes several pages, and its events wait until it is complete.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_WATCH_WATCHER_GROUP_H_
#define SYNOD_SERVICES_WATCH_WATCHER_GROUP_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/strings/string_view.h"
#include "services/kv/read/changes.h"
#include "services/kv/state_machine.h"
#include "services/kv/types.h"
#include "services/watch/range_index.h"
#include "services/watch/watcher.h"

namespace synod::watch {

// A change as clients read it, with the previous pair or without it.
using EventEncoder = std::function<std::string(const kv::Change&, bool with_previous)>;

struct ReadLimits {
  // A page ends with the revision in which it has so many changes, or bytes of events: some
  // milliseconds of work, and a response that is no larger than clients take (4 MiB by default)
  // unless one revision is.
  size_t page_changes = 1024;
  size_t page_bytes = 512 << 10;
  // ... and within a revision when it has so many. Only large deletes change more.
  size_t max_page_changes = 4096;
  // A page also ends, even within a revision, after this many pairs of a change and a watcher of
  // its key. Filtered changes produce no events, so no other limit covers this work.
  size_t page_visits = 64 << 10;
  // The events of one revision, which are to leave together: for those who are live, and at all.
  size_t synced_revision_bytes = 8 << 20;
  size_t revision_bytes = 64 << 20;
};

class WatcherGroup final : private kv::ChangeReader {
 public:
  enum class Kind : uint8_t {
    kSynced,    // nobody waits for long: those whom a very large revision concerns leave before it
    kUnsynced,  // takes the time
  };

  WatcherGroup(Kind kind, EventEncoder encode, const ReadLimits& limits)
      : kind_(kind), encode_(std::move(encode)), limits_(limits) {}

  size_t size() const { return index_.size(); }
  void VisitAll(absl::FunctionRef<void(Watcher*)> visit) const;

  // The first revision that has not been read to its end.
  kv::Revision next() const { return cursor_.position.revision; }
  // Whether it has been read in part.
  bool mid_revision() const { return mid_revision_; }
  // Its watchers have been given everything below: what was read since waits for the rest.
  kv::Revision first_undelivered() const { return mid_revision_ ? page_start_ : next(); }
  // Goes on there. Precondition: no watcher wants anything of what lies between.
  void SkipTo(kv::Revision next);

  // Precondition: what it wants is not behind next(), nor in it when that is read in part.
  void Add(Watcher* watcher) { index_.Add(watcher); }
  // Forgets what was read for it.
  void Remove(Watcher* watcher);

  // kNone or an error of ReadView::Changes: goes back to given() then.
  kv::Error Read(const kv::ReadView& view);

  // If the last page ended at ReadLimits::page_visits, returns the watchers that cost the most: on
  // the key with the most watchers, those of the principal that has the most. Otherwise none.
  std::vector<Watcher*> TakeMostExpensive();

  // Those for whom there is something, or who leave; empties the page's list of them. Precondition:
  // not within a revision.
  std::vector<Watcher*> TakePending();
  // In order. Until Clear. Finds only the first one if `first_only` is set.
  void FindEvents(const Watcher& watcher, bool first_only, std::vector<const Event*>& events) const;
  void Clear() { events_.clear(), bytes_ = 0; }

 private:
  Interest InterestIn(kv::Revision revision, absl::string_view key) override;
  bool WantsBulkDelete(kv::Revision revision, absl::string_view lower,
                       absl::string_view upper) override;
  void OnChange(kv::Change change) override;

  // The work of one call of Read().
  struct PageWork {
    size_t changes = 0;
    size_t visits = 0;
    std::string busiest_key;
    size_t busiest_key_visits = 0;
    bool ended_by_visits = false;
  };

  // Visits the watchers whose range contains `key`.
  void VisitKey(absl::string_view key, absl::FunctionRef<void(Watcher*)> visit) const;
  bool IsPageFull(kv::Revision revision);
  static void ResetPending(Watcher* watcher);
  void Rewind();
  void MarkPending(Watcher* watcher);
  void Evict(Watcher* watcher, Watcher::Eviction reason, kv::Revision at);
  void DropRevision(kv::Revision revision);

  const Kind kind_;
  const EventEncoder encode_;
  const ReadLimits limits_;
  RangeIndex index_;
  kv::ChangeCursor cursor_;
  bool mid_revision_ = false;
  kv::Revision page_start_ = 0;
  kv::Revision current_revision_ = 0;  // the last one that was asked about
  kv::Revision floor_ = 0;             // of the view that is read
  PageWork page_;
  std::vector<Watcher*> matching_;  // whom the change that is read may concern

  std::vector<Event> events_;
  size_t bytes_ = 0;               // of them
  size_t revision_bytes_ = 0;      // of those of the revision that is read
  std::vector<Watcher*> pending_;  // null: removed since
};

}  // namespace synod::watch

#endif  // SYNOD_SERVICES_WATCH_WATCHER_GROUP_H_
