// Builds a state from the readable records of several damaged states, if no voter can send a
// snapshot. The result equals this member's own state, so its log continues it. The next startup
// installs the result, and the other members then rebuild their states in the usual way.
//
// If a record is missing but the log is complete, the member rebuilds its state from the log.
// Otherwise, if every member lacks a part of the history, the result omits the history through that
// part. Clients see it as compacted, and the member proposes the matching compaction.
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

#include "common/base/clock.h"
#include "common/log/logger.h"
#include "services/cluster/interface/backend.h"
#include "services/cluster/interface/node_status.h"
#include "services/cluster/interface/value_copy.h"
#include "services/cluster/repair/drain.h"
#include "services/cluster/repair/merge_source.h"
#include "services/cluster/repair/record_collector.h"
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
    const storage::AcceptorLog* log;
    group::LogRetention* retention;
    std::function<void(kv::Revision, group::ProposeCallback)> compact;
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
  enum class Phase { kCopying, kConfirmingGap, kVerifying, kDraining };
  // A history record that is unreadable on every member.
  struct Gap {
    kv::RecordCursor cursor;
    MonotonicTime start_time;
  };
  struct Merge {
    std::shared_ptr<const kv::ReadView> view;
    kv::RecordCursor cursor;
    RecordCollector collector;
    std::shared_ptr<group::State> result;
    Phase phase = Phase::kCopying;
    // Once set, the merge only searches for the last gap. It then starts again after that gap.
    std::optional<Gap> gap{};
    bool replays_log = false;  // The member restarts with an empty state instead of `result`.
    std::optional<ScrubPass> verification{};
    std::optional<Drain> drain{};
    kv::StoreImporter importer{result->engine.get(), view->cluster_version()};
  };

  // Returns true if this member should merge. Also updates `sources_` and `absent_voter_`.
  bool PollPeers();
  absl::Status Begin();
  absl::Status StartCopy(std::shared_ptr<const kv::ReadView> view, kv::RecordCursor cursor);
  absl::Status Step();
  absl::Status CopyPage();
  absl::Status HandleMissingRecord(const absl::Status& error);
  absl::Status ConfirmGap();
  absl::Status VerifyStep();
  absl::Status Finish();
  // Keeps the slots after `applied` in the log for a while. Fails if they are gone.
  absl::Status HoldLog(Slot applied);
  void Abandon();
  void CompactLostHistory();
  std::string temporary_dir() const { return deps_.storage.merged_dir + ".tmp"; }

  const Deps deps_;
  MonotonicTime next_poll_time_ = MonotonicTime::InfinitePast();
  std::optional<MonotonicTime> needed_since_;
  NodeId absent_voter_;
  MonotonicTime start_time_;
  absl::Duration backoff_;
  std::vector<NodeId> sources_;
  std::unique_ptr<Merge> merge_;
  std::atomic<bool> is_merging_{false};               // Stays set after a success.
  std::atomic<kv::Revision> proposed_compaction_{0};  // Reset if the proposal fails.
  MergeSource source_{deps_.state, deps_.clock};
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_CLUSTER_REPAIR_STATE_MERGER_H_
