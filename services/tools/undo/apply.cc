#include "services/tools/undo/apply.h"

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/container/flat_hash_map.h"
#include "absl/strings/str_cat.h"
#include "absl/synchronization/mutex.h"
#include "absl/types/span.h"
#include "common/base/status_macros.h"
#include "common/etcd/errors.h"
#include "common/grpc/message_reader.h"
#include "common/thread/work_pool.h"
#include "services/tools/undo/restore_record.h"

namespace synod::undo {
namespace {

namespace pb = etcdserverpb;

constexpr size_t kMaxBatchBytes = 256 << 10;
constexpr size_t kMaxBytesInFlight = 8 << 20;

bool IsTooManyOps(const absl::Status& status) {
  return etcd::ErrorOf(status) == etcd::Error::kTooManyOps;
}
bool IsTooLarge(const absl::Status& status) {
  return etcd::ErrorOf(status) == etcd::Error::kRequestTooLarge || IsMessageTooLarge(status);
}

// Returns a transaction that succeeds if the key has `mod_revision`, which is 0 for an absent key.
pb::TxnRequest IfRevisionIs(const std::string& key, int64_t mod_revision) {
  pb::TxnRequest txn;
  pb::Compare& compare = *txn.add_compare();
  compare.set_key(key);
  compare.set_target(pb::Compare::MOD);
  compare.set_mod_revision(mod_revision);
  return txn;
}

pb::PutRequest PutOf(const Change& change) {
  pb::PutRequest put;
  put.set_key(change.key);
  put.set_value(change.value);
  if (!change.lease_ended) put.set_lease(change.lease);
  return put;
}

pb::TxnRequest GuardedWriteOf(const Change& change) {
  pb::TxnRequest txn = IfRevisionIs(change.key, change.expected_revision);
  if (change.kind == Change::Kind::kDelete) {
    txn.add_success()->mutable_request_delete_range()->set_key(change.key);
  } else {
    *txn.add_success()->mutable_request_put() = PutOf(change);
  }
  return txn;
}

// Returns a transaction that succeeds if the key has the planned value, and then reads its lease.
// Reading the value instead would make the size of the response unpredictable.
pb::TxnRequest CheckOf(const Change& change) {
  pb::TxnRequest txn = IfRevisionIs(change.key, 0);
  if (change.kind == Change::Kind::kDelete) return txn;
  txn.mutable_compare(0)->set_target(pb::Compare::VALUE);
  txn.mutable_compare(0)->set_value(change.value);
  pb::RangeRequest& range = *txn.add_success()->mutable_request_range();
  range.set_key(change.key);
  range.set_keys_only(true);
  return txn;
}

// Returns the pair that `txn` has read, or an empty pair.
const mvccpb::KeyValue& PairIn(const pb::TxnResponse& txn) {
  if (txn.responses().empty() || txn.responses(0).response_range().kvs().empty())
    return mvccpb::KeyValue::default_instance();
  return txn.responses(0).response_range().kvs(0);
}

struct Task {
  Change change;
  uint64_t index = 0;             // The position in the plan.
  bool is_first_attempt = false;  // This run has set the key's entry in the RestoreRecord.
  bool guard_failed = false;      // The key has changed since the plan was made, or may have.
  Outcome mismatch = Outcome::kConflict;  // The outcome then, unless the key has the planned state.
  std::optional<Outcome> outcome = {};
};

// Determines the outcomes of batches, and learns the server's limits. Thread-safe.
class BatchRunner {
 public:
  BatchRunner(const ApplyOptions& options, int64_t plan_revision, LiveStore* store,
              RestoreRecord* record)
      : drop_ended_leases_(options.drop_ended_leases),
        check_history_(options.check_history),
        allow_compacted_(options.allow_compacted),
        plan_revision_(plan_revision),
        store_(*store),
        record_(*record),
        max_keys_(options.max_txn_keys) {}

  bool Fits(size_t keys, size_t bytes) const {
    absl::MutexLock lock(&mutex_);
    return keys == 1 || (keys <= max_keys_ && bytes <= max_bytes_);
  }

  // Sets the outcome of every task, unless it returns an error. Reorders the tasks.
  absl::Status Run(absl::Span<Task> tasks) {
    RETURN_IF_ERROR(PrepareRestores(tasks));
    absl::Status status = RunSteps(tasks);
    // A later run must be able to restore the keys that have certainly not been written.
    const bool is_rejected = absl::IsResourceExhausted(status) || absl::IsPermissionDenied(status);
    for (const Task& task : tasks) {
      const bool is_unwritten = task.outcome ? task.outcome != Outcome::kApplied : is_rejected;
      if (task.is_first_attempt && !task.guard_failed && is_unwritten)
        status.Update(record_.Set(task.index, /*may_be_restored=*/false));
    }
    return status;
  }

 private:
  // The guard of an absent key cannot detect that the key was created and deleted again. Finds such
  // keys, and records the attempt to restore the others.
  absl::Status PrepareRestores(absl::Span<Task> tasks) {
    for (Task& task : tasks) {
      if (task.change.kind != Change::Kind::kRestore || !ShouldWrite(task)) continue;
      ASSIGN_OR_RETURN(const bool was_attempted, record_.IsSet(task.index));
      task.is_first_attempt = !was_attempted;
      if (!check_history_) continue;
      ASSIGN_OR_RETURN(const LiveStore::LastChange last,
                       store_.FindLastChange(task.change.key, /*max_revision=*/0));
      if (last.revision > plan_revision_) {
        task.guard_failed = true;
      } else if (last.compact_revision > plan_revision_ && (was_attempted || !allow_compacted_)) {
        task.guard_failed = true;
        task.mismatch = was_attempted ? Outcome::kRepeated : Outcome::kCompacted;
        task.is_first_attempt = false;  // A later run may be allowed to restore the key.
      }
    }
    if (std::ranges::none_of(tasks, &Task::is_first_attempt)) return absl::OkStatus();
    for (const Task& task : tasks) {
      if (task.is_first_attempt) RETURN_IF_ERROR(record_.Set(task.index, /*may_be_restored=*/true));
    }
    return record_.Sync();
  }

  // Sends transactions until every task has an outcome. A task normally needs one step, which is
  // its guarded write. If the guard fails, a second step checks the state of the key.
  absl::Status RunSteps(absl::Span<Task> tasks) {
    while (!tasks.empty()) {
      size_t bytes = 0;
      for (const Task& task : tasks) bytes += task.change.bytes();
      if (!Fits(tasks.size(), bytes)) return RunHalves(tasks);

      const absl::Status status = Send(tasks);
      if (absl::IsNotFound(status)) {
        // One ended lease fails the whole transaction, and the error does not identify the lease.
        ASSIGN_OR_RETURN(const bool found_any, MarkEndedLeases(tasks));
        if (!found_any) return status;
      } else if (!status.ok()) {
        if (tasks.size() == 1) return SkipOrFail(tasks.front(), status);
        return ShouldSplit(status, tasks.size(), bytes) ? RunHalves(tasks) : status;
      }
      const auto is_pending = [](const Task& task) { return !task.outcome; };
      tasks.remove_suffix(std::ranges::stable_partition(tasks, is_pending).size());
    }
    return absl::OkStatus();
  }

  absl::Status RunHalves(absl::Span<Task> tasks) {
    RETURN_IF_ERROR(RunSteps(tasks.first(tasks.size() / 2)));
    return RunSteps(tasks.subspan(tasks.size() / 2));
  }

  // Returns whether smaller batches may avoid `error`, and lowers the limit that caused it.
  bool ShouldSplit(const absl::Status& error, size_t keys, size_t bytes) {
    absl::MutexLock lock(&mutex_);
    if (IsTooManyOps(error)) {
      max_keys_ = std::min(max_keys_, (keys + 1) / 2);
      return true;
    }
    if (IsTooLarge(error)) {
      max_bytes_ = std::min(max_bytes_, bytes / 2);
      return true;
    }
    // A batch that spans shards fails with FailedPrecondition.
    return absl::IsFailedPrecondition(error) || absl::IsPermissionDenied(error);
  }

  // Skips the key if `error` is specific to it, and otherwise returns `error`.
  static absl::Status SkipOrFail(Task& task, const absl::Status& error) {
    if (IsTooLarge(error)) task.outcome = Outcome::kTooLarge;
    if (absl::IsPermissionDenied(error) && task.change.lease != 0 && !task.change.lease_ended)
      task.outcome = Outcome::kLeaseDenied;
    return task.outcome ? absl::OkStatus() : error;
  }

  bool ShouldWrite(const Task& task) const {
    return !task.guard_failed && (!task.change.lease_ended || drop_ended_leases_);
  }
  pb::TxnRequest NextStepOf(const Task& task) const {
    return ShouldWrite(task) ? GuardedWriteOf(task.change) : CheckOf(task.change);
  }

  // Executes the next step of each task.
  absl::Status Send(absl::Span<Task> tasks) {
    if (tasks.size() == 1) return SendAlone(tasks.front());
    pb::TxnRequest request;
    for (const Task& task : tasks) *request.add_success()->mutable_request_txn() = NextStepOf(task);
    ASSIGN_OR_RETURN(const pb::TxnResponse response, store_.Txn(request));
    if (response.responses_size() != request.success_size())
      return absl::InternalError("the response to a transaction is incomplete");
    auto result = response.responses().begin();
    for (Task& task : tasks) RETURN_IF_ERROR(Advance(task, (result++)->response_txn()));
    return absl::OkStatus();
  }

  // Sends the transaction without nesting it, because nesting counts toward the limits on
  // operations and bytes.
  absl::Status SendAlone(Task& task) {
    ASSIGN_OR_RETURN(const pb::TxnResponse response, store_.Txn(NextStepOf(task)));
    return Advance(task, response);
  }

  // Updates `task` with the response to NextStepOf(task).
  absl::Status Advance(Task& task, const pb::TxnResponse& response) {
    if (ShouldWrite(task)) {
      task.guard_failed = !response.succeeded();
      if (response.succeeded()) task.outcome = Outcome::kApplied;
      return absl::OkStatus();
    }
    const int64_t lease = PairIn(response).lease();
    bool matches = response.succeeded() && (lease == task.change.lease || task.change.lease_ended);
    if (response.succeeded() && !matches && lease == 0) {
      // An earlier attempt may have dropped a lease that ended after the plan was made.
      ASSIGN_OR_RETURN(matches, store_.HasLeaseEnded(task.change.lease));
    }
    const Outcome mismatch = task.guard_failed ? task.mismatch : Outcome::kLeaseEnded;
    task.outcome = matches ? Outcome::kAlreadyApplied : mismatch;
    return absl::OkStatus();
  }

  // Returns whether it found a lease that was not known to have ended.
  absl::StatusOr<bool> MarkEndedLeases(absl::Span<Task> tasks) {
    absl::flat_hash_map<int64_t, bool> ended;
    bool found_any = false;
    for (Task& task : tasks) {
      Change& change = task.change;
      if (change.lease == 0 || change.lease_ended) continue;
      if (!ended.contains(change.lease)) {
        ASSIGN_OR_RETURN(ended[change.lease], store_.HasLeaseEnded(change.lease));
      }
      change.lease_ended = ended[change.lease];
      found_any |= change.lease_ended;
    }
    return found_any;
  }

  const bool drop_ended_leases_;
  const bool check_history_;
  const bool allow_compacted_;
  const int64_t plan_revision_;
  LiveStore& store_;
  RestoreRecord& record_;
  mutable absl::Mutex mutex_;
  size_t max_keys_ ABSL_GUARDED_BY(mutex_);
  size_t max_bytes_ ABSL_GUARDED_BY(mutex_) = kMaxBatchBytes;  // Counts keys and values.
};

// Groups changes into batches, and runs a bounded number of them concurrently. The public methods
// must be called on one thread. They return the first error of any batch.
class BatchPipeline {
 public:
  BatchPipeline(const ApplyOptions* options, int64_t plan_revision, LiveStore* store,
                RestoreRecord* record, OutcomeCallback on_outcome)
      : options_(*options),
        on_outcome_(on_outcome),
        runner_(*options, plan_revision, store, record) {}

  absl::Status Add(Change change) {
    const uint64_t index = next_index_++;
    if (options_.Excludes(change)) {
      absl::MutexLock lock(&mutex_);
      on_outcome_(change, Outcome::kLeased);
      return status_;
    }
    if (!batch_.empty() && !CanJoinBatch(change)) RETURN_IF_ERROR(StartBatch());
    batch_bytes_ += change.bytes();
    batch_.push_back({std::move(change), index});
    return absl::OkStatus();
  }

  absl::Status Finish() {
    RETURN_IF_ERROR(StartBatch());
    absl::MutexLock lock(&mutex_);
    while (batches_in_flight_ > 0) batch_finished_.Wait(&mutex_);
    return status_;
  }

 private:
  bool CanJoinBatch(const Change& change) const {
    const auto boundary = options_.boundaries.upper_bound(batch_.back().change.key);
    if (boundary != options_.boundaries.end() && *boundary <= change.key) return false;
    return runner_.Fits(batch_.size() + 1, batch_bytes_ + change.bytes());
  }

  absl::Status StartBatch() {
    absl::MutexLock lock(&mutex_);
    while (batches_in_flight_ >= kConcurrentCalls || bytes_in_flight_ >= kMaxBytesInFlight)
      batch_finished_.Wait(&mutex_);
    RETURN_IF_ERROR(status_);
    const size_t bytes = std::exchange(batch_bytes_, 0);
    ++batches_in_flight_;
    bytes_in_flight_ += bytes;
    pool_.Post([this, bytes, tasks = std::exchange(batch_, {})]() mutable {
      RunBatch(std::move(tasks), bytes);
    });
    return absl::OkStatus();
  }

  void RunBatch(std::vector<Task> tasks, size_t bytes) {
    const absl::Status status = runner_.Run(absl::MakeSpan(tasks));
    absl::MutexLock lock(&mutex_);
    for (const Task& task : tasks) {
      if (task.outcome) on_outcome_(task.change, *task.outcome);
    }
    status_.Update(status);
    --batches_in_flight_;
    bytes_in_flight_ -= bytes;
    batch_finished_.Signal();
  }

  const ApplyOptions& options_;
  const OutcomeCallback on_outcome_;
  BatchRunner runner_;
  std::vector<Task> batch_;  // Not started yet.
  size_t batch_bytes_ = 0;
  uint64_t next_index_ = 0;

  absl::Mutex mutex_;
  absl::CondVar batch_finished_;
  int batches_in_flight_ ABSL_GUARDED_BY(mutex_) = 0;
  size_t bytes_in_flight_ ABSL_GUARDED_BY(mutex_) = 0;
  absl::Status status_ ABSL_GUARDED_BY(mutex_);
  // StartBatch() bounds the queue. Must be last, because its destructor waits for the batches.
  WorkPool pool_{"undo", kConcurrentCalls, /*max_tasks=*/SIZE_MAX};
};

}  // namespace

absl::Status Apply(PlanFile& plan, const ApplyOptions& options, LiveStore& store,
                   OutcomeCallback on_outcome) {
  const auto record = RestoreRecord::Open(plan);
  if (!record.ok()) {
    return absl::UnknownError(
        absl::StrCat("cannot record the progress beside the plan: ", record.status().message()));
  }
  BatchPipeline pipeline(&options, plan.info().revision, &store, record->get(), on_outcome);
  RETURN_IF_ERROR(plan.Walk([&](Change change) { return pipeline.Add(std::move(change)); }));
  return pipeline.Finish();
}

}  // namespace synod::undo
