// Supplies this member's records to the merge of a peer (state_merger.h).
//
// Metadata is useful only if it is not newer than the merged state, and a compaction could remove
// records from newer views. The source therefore keeps recent views, and pins them during a merge.
//
// Thread safety: all methods are thread-safe.
#ifndef SYNOD_SERVICES_CLUSTER_REPAIR_MERGE_SOURCE_H_
#define SYNOD_SERVICES_CLUSTER_REPAIR_MERGE_SOURCE_H_

#include <deque>
#include <memory>

#include "absl/synchronization/mutex.h"
#include "common/base/clock.h"
#include "services/group/pipeline/applied_state.h"

namespace synod::cluster {

class MergeSource {
 public:
  // The arguments must outlive the source.
  MergeSource(const group::AppliedState* state, const Clock* clock)
      : state_(*state), clock_(*clock) {}

  // Renews or releases the views. Call about every second.
  void Tick(bool expects_merge);

  // Blocks on disk I/O. A cursor with an empty key only pins the views.
  kv::RecordPage Read(const kv::RecordCursor& cursor);

 private:
  using Views = std::deque<std::shared_ptr<const kv::ReadView>>;  // Newest first.

  const group::AppliedState& state_;
  const Clock& clock_;
  absl::Mutex mutex_;
  std::weak_ptr<group::State> active_state_ ABSL_GUARDED_BY(mutex_);
  Views recent_ ABSL_GUARDED_BY(mutex_);
  MonotonicTime next_view_time_ ABSL_GUARDED_BY(mutex_) = MonotonicTime::InfinitePast();
  Views pinned_ ABSL_GUARDED_BY(mutex_);
  Slot pinned_for_ ABSL_GUARDED_BY(mutex_);
  MonotonicTime pinned_until_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_CLUSTER_REPAIR_MERGE_SOURCE_H_
