// Compares the keys at the target of an undo with the current keys, and writes the difference to a
// plan. Both inputs are in key order, so memory does not grow with their size.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_UNDO_PLANNER_H_
#define SYNOD_SERVICES_TOOLS_UNDO_PLANNER_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <utility>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "absl/status/statusor.h"
#include "etcd/mvcc.pb.h"
#include "services/tools/undo/live_store.h"
#include "services/tools/undo/plan_file.h"

namespace synod::undo {

class Planner {
 public:
  enum class Scope { kAllKeys, kDeletedKeys };  // kDeletedKeys leaves existing keys alone.

  // Returns the next current key, which is valid until the next call, or null at the end. The keys
  // need not be from one revision, because each change has its own guard.
  using NextKey = std::function<absl::StatusOr<const mvccpb::KeyValue*>()>;

  // `store` and `plan` must outlive the planner. The methods return their errors and those of
  // `next_current`.
  Planner(Scope scope, NextKey next_current, LiveStore* store, PlanWriter* plan)
      : scope_(scope), next_current_(std::move(next_current)), store_(*store), plan_(*plan) {}

  // Adds a key as of the target revision. Precondition: the key follows all that were added before.
  absl::Status AddTarget(const mvccpb::KeyValue& target);
  // Writes the remaining changes. The caller then finishes the plan.
  absl::Status Finish();

  // Returns whether a key has not changed since `target_revision`, and yet differs from the
  // target. Such a key shows that the target is not from this cluster's history.
  bool Contradicts(int64_t target_revision) const { return oldest_difference_ <= target_revision; }

 private:
  struct PendingChange {
    Change change;
    bool only_lease_differs = false;
  };

  // Consumes the current keys through the key of `target`, or all of them if `target` is null.
  absl::Status MergeThrough(const mvccpb::KeyValue* target);
  // A null argument stands for an absent key.
  absl::Status Compare(const mvccpb::KeyValue* target, const mvccpb::KeyValue* current);
  // Looks up the leases of the pending changes, and writes these changes.
  absl::Status Flush();

  const Scope scope_;
  const NextKey next_current_;
  LiveStore& store_;
  PlanWriter& plan_;
  std::optional<const mvccpb::KeyValue*> current_;  // The unconsumed result of `next_current_`.
  std::vector<PendingChange> pending_;
  size_t pending_bytes_ = 0;
  absl::flat_hash_map<int64_t, bool> lease_ended_;  // A bounded cache.
  int64_t oldest_difference_ = INT64_MAX;  // The lowest mod_revision of a key that differs.
};

}  // namespace synod::undo

#endif  // SYNOD_SERVICES_TOOLS_UNDO_PLANNER_H_
