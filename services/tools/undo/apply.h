// Applies the plan of an undo.
//
// Each change is a transaction that compares its key's mod_revision. A batch nests these
// transactions in an unconditional one, so a conflict affects only its own key. If a comparison
// fails, a second transaction checks whether the key already has the planned state. That makes it
// safe to repeat a call with an unknown outcome, or the whole plan.
//
// An absent key has no mod_revision, so its guard also holds if the key has been created and
// deleted again. Only the key's history shows that, and reading it is not atomic with the write.
// Without the history, a key is restored only on request, and only if no earlier run may have done
// so (restore_record.h).
//
// A server does not publish its limits, so a rejected batch is split, and later batches are
// smaller.
#ifndef SYNOD_SERVICES_TOOLS_UNDO_APPLY_H_
#define SYNOD_SERVICES_TOOLS_UNDO_APPLY_H_

#include <cstddef>
#include <cstdint>
#include <set>
#include <string>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "services/tools/undo/live_store.h"
#include "services/tools/undo/plan_file.h"

namespace synod::undo {

enum class Outcome : uint8_t {
  kApplied,
  kAlreadyApplied,  // The key had the planned state, for example because of an earlier attempt.
  // With the remaining outcomes, the key was skipped.
  kConflict,  // The key has changed since the plan was made.
  kLeased,    // See ApplyOptions::Excludes().
  kLeaseEnded,
  kLeaseDenied,  // The user may not write the key or another key of its lease.
  kTooLarge,     // The change exceeds the server's --max-request-bytes.
  kRepeated,     // The key is absent, but an earlier run may have restored it.
  kCompacted,    // The key is absent, but another client may have deleted it since the plan.
};

struct ApplyOptions {
  bool include_leased = false;     // Also writes the keys that belong to a live lease.
  bool drop_ended_leases = false;  // Writes a key without its lease instead of skipping it.
  // Restores a key only if its history has no change after the plan. Costs one call per such key.
  bool check_history = false;
  bool allow_compacted = false;  // Restores a key although that history has been compacted.
  // Limit on the keys per transaction, which share a revision. A client such as Kubernetes resumes
  // a watch after the revision of the last event that it received, and would miss the other keys.
  size_t max_txn_keys = 1;
  // No transaction combines a key below one of these keys with a key at or above it. A shard
  // boundary that is missing here costs a few rejected calls.
  std::set<std::string> boundaries = {};

  // Returns whether `change` is skipped because it could break a lock or an election.
  bool Excludes(const Change& change) const { return !include_leased && change.AffectsLiveLease(); }
};

// Receives the outcome of each change, in any order. Called on several threads, one at a time.
using OutcomeCallback = absl::FunctionRef<void(const Change&, Outcome)>;

// Blocks until every change has an outcome, or until an error that is not specific to one key.
// After an error, a change without an outcome may or may not have been applied.
absl::Status Apply(PlanFile& plan, const ApplyOptions& options, LiveStore& store,
                   OutcomeCallback on_outcome);

}  // namespace synod::undo

#endif  // SYNOD_SERVICES_TOOLS_UNDO_APPLY_H_
