// Keeps the last view before each compaction for the watchers that have yet to read its events.
//
// A watcher receives a large revision in many steps, and the watch thread runs after the applier.
// Without these views, a compaction at the newest revision would cancel watchers that keep up. A
// view prevents the engine from freeing space, so it is kept for a limited time.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_STORE_WATCH_PINNED_HISTORY_H_
#define SYNOD_SERVICES_STORE_WATCH_PINNED_HISTORY_H_

#include <deque>
#include <memory>

#include "absl/functional/function_ref.h"
#include "common/base/monotonic_time.h"
#include "services/store/kv/read_view.h"

namespace synod::watch {

class PinnedHistory {
 public:
  // Releases all views, and ignores the compactions up to `compact_revision` from now on.
  void Reset(kv::Revision compact_revision);

  // Pins, until `expiry`, the views before the compactions that `view` is the first to show.
  void Update(const std::shared_ptr<const kv::ReadView>& view, MonotonicTime expiry);

  // Releases the views that have expired or that no watcher needs. `min_next_revision` is called
  // only if there are views. See Hub::MinNextRevision() for its meaning.
  void Release(MonotonicTime now, absl::FunctionRef<kv::Revision(kv::Revision)> min_next_revision);

  // Returns the view from which to read `revision`, or null to use the current view. If `revision`
  // is no longer available, returns the view with the oldest revisions that follow it.
  std::shared_ptr<const kv::ReadView> Find(kv::Revision revision) const;

  bool empty() const { return pins_.empty(); }

 private:
  struct Pin {
    std::shared_ptr<const kv::ReadView> view;
    kv::Revision last_revision;  // The later revisions are intact in the next view.
    MonotonicTime expiry;
  };

  std::deque<Pin> pins_;  // Oldest first.
  kv::Revision compact_revision_ = 0;
};

}  // namespace synod::watch

#endif  // SYNOD_SERVICES_STORE_WATCH_PINNED_HISTORY_H_
