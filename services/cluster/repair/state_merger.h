// Builds a state from the readable records of several damaged states, if no voter can send a
// snapshot. The result equals this member's own state, so its log continues it. The next startup
// installs the result, and the other members then rebuild their states in the usual way.
//
// A merge modifies no existing state. Members take turns, because one may succeed where another
// cannot.
//
// Thread safety: RunOnce() must be called from one thread. The other methods are thread-safe.
#ifndef SYNOD_SERVICES_CLUSTER_REPAIR_STATE_MERGER_H_
#define SYNOD_SERVICES_CLUSTER_REPAIR_STATE_MERGER_H_

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/synchronization/mutex.h"
#include "common/base/clock.h"
#include "common/log/logger.h"
#include "services/cluster/interface/node_status.h"
#include "services/cluster/interface/value_copy.h"
#include "services/cluster/repair/drain.h"
#include "services/cluster/repair/scrubber.h"
#include "services/cluster/snapshot/state_store.h"
#include "services/group/pipeline/log_retention.h"
#include "services/kv/store_import.h"

namespace synod::cluster {

class StateMerger {
 public:
  // All dependencies must outlive the merger.
  struct Deps {
    const group::AppliedState* state;
    StateStorage storage;
    std::function<NodeStatus()> status;  // Must supply `self`, `leader`, `members` and `damage`.
    RecordFetcher fetch_records;
    group::LogRetention* log;
    std::function<void()> on_merged;  // Must restart the member.
    std::function<Readers()> readers;
    Logger* logger;
    const Clock* clock;
  };

  explicit StateMerger(Deps deps) : deps_(std::move(deps)) {}

  // Does the work that is due, and returns the time until the next call. May block.
  absl::Duration RunOnce();

  bool is_merging() const { return is_merging_; }

  // Serves the RecordFetcher of a peer. Blocks on disk I/O.
  RecordCopy Serve(const kv::RecordCursor& cursor);

 private:
  struct Merge {
    std::shared_ptr<const kv::ReadView> view;
    std::shared_ptr<group::State> result;
    kv::RecordCursor cursor{view->applied(), view->revision(), view->compact_revision()};
    std::optional<ScrubPass> verification{};
    std::optional<Drain> drain{};  // Set after the verification.
    kv::StoreImporter importer{result->engine.get(), view->cluster_version()};
  };
  enum class Need { kNone, kUnlessPeerReturns, kNow };

  // Also updates `sources_`.
  Need PollPeers();
  absl::Status Begin();
  kv::RecordPage ReadPage(const kv::RecordCursor& cursor) const;
  absl::Status CopyPage();
  absl::Status VerifyStep();
  absl::Status Finish();
  // Keeps the slots after `applied` in the log for a while. Fails if they are gone.
  absl::Status HoldLog(Slot applied);
  void Abandon();
  std::string temporary_dir() const { return deps_.storage.merged_dir + ".tmp"; }

  const Deps deps_;
  MonotonicTime next_poll_time_ = MonotonicTime::InfinitePast();
  std::optional<MonotonicTime> needed_since_;
  MonotonicTime start_time_;
  absl::Duration backoff_;
  std::vector<NodeId> sources_;
  std::unique_ptr<Merge> merge_;
  std::atomic<bool> is_merging_{false};  // Stays set after a success.

  // The view that a peer's merge reads. A compaction could remove its records from newer views.
  absl::Mutex mutex_;
  std::shared_ptr<const kv::ReadView> pinned_view_ ABSL_GUARDED_BY(mutex_);
  // The active state when the view was pinned. A snapshot that replaces it waits for its views.
  std::weak_ptr<group::State> pinned_state_ ABSL_GUARDED_BY(mutex_);
  Slot pinned_for_ ABSL_GUARDED_BY(mutex_);
  MonotonicTime pinned_until_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_CLUSTER_REPAIR_STATE_MERGER_H_
