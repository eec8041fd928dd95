// The applier is the only writer of the state machine. It applies chosen slots in order and
// completes this node's pending requests. Several slots are batched into one write to the storage
// engine. It also determines which membership changes take effect, and stores each new
// configuration in the same atomic write as the slot that produced it.
//
// The applier regularly flushes the engine so that the log can be truncated. Flushes run on a
// separate worker (see ../group.h for the pipeline). If the engine fails, the applier calls
// Host::OnStateFailure() and applies no further slots. The applier repairs nothing itself. If a
// command needs a damaged value, the state machine blocks in its kv::DamageHandler.
//
// Every member computes all results itself, so a result is never sent between members. The member
// that received a request completes it, even if the leader proposed the command.
//
// Thread safety: all public methods are thread-safe.
#ifndef SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_APPLIER_H_
#define SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_APPLIER_H_

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <list>
#include <memory>
#include <string>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/synchronization/mutex.h"
#include "common/base/clock.h"
#include "services/paxos/configuration.h"
#include "services/paxos/message.h"
#include "services/replication/group/pipeline/applied_state.h"
#include "services/replication/group/pipeline/host.h"
#include "services/replication/group/pipeline/inbox.h"
#include "services/replication/group/pipeline/sweep_pacer.h"
#include "services/replication/group/requests/pending_table.h"
#include "services/replication/group/requests/read_batcher.h"
#include "services/replication/group/requests/timeline.h"
#include "services/replication/group/runtime/mailbox.h"
#include "services/replication/group/runtime/metrics.h"
#include "services/replication/group/runtime/stall_meter.h"
#include "services/replication/group/runtime/worker.h"

namespace synod::group {

class Applier {
 public:
  struct Options {
    NodeId self;
    uint64_t window = 0;                       // Must equal paxos::ReplicaOptions::window.
    size_t max_batch_slots = 256;              // Maximum number of slots per engine write.
    size_t max_batch_bytes = 1 << 20;          // Approximate size limit of an engine write.
    uint64_t flush_threshold_slots = 100'000;  // Number of unflushed slots that triggers a flush.
    size_t flush_threshold_bytes = 128 << 20;  // Size of unflushed values that triggers a flush.
    // How often to check the durable slot, i.e. the last applied slot that would survive a crash.
    absl::Duration durable_check_interval = absl::Seconds(1);
    uint64_t quota_bytes = 0;  // Garbage collection gets more time near this size, unless it is 0.
  };

  // All dependencies must outlive the applier.
  struct Deps {
    AppliedState* state;
    PendingTable* pending;
    ReadBatcher* reads;
    Inbox* inbox;
    Host* host;
    GroupMetrics* metrics;
    const Clock* clock;
    Timeline* timeline;
  };

  // `configurations` is the configuration history as of the last applied slot.
  Applier(Options options, const Deps& deps, paxos::ConfigurationHistory configurations,
          WorkerFactory& workers);

  void Start();
  void Stop();

  // Queues slots to be applied. They must directly follow the previously posted slots.
  void Post(std::vector<paxos::ChosenValue> chosen);

  // Stops applying slots until Replace() or Resume() is called. Returns the last applied slot.
  // Reads are not affected. Call this before installing a snapshot. Queued slots that the snapshot
  // already covers are skipped.
  Slot Pause();
  void Resume();
  // Replaces the state with a newer, durable state and resumes applying. If the new state has no
  // valid configuration history, returns DataLoss and keeps the old state.
  // Precondition: the applier is paused.
  absl::Status Replace(std::shared_ptr<State> state);

  // Makes the next durability check flush the state if `slot` is applied but not yet durable.
  void RequestFlushThrough(Slot slot) { flush_through_.store(slot.value()); }

  // Copies the durable state to `dir`, which must not exist. Returns the applied slot of the copy.
  absl::StatusOr<Slot> Checkpoint(const std::string& dir);

  // Runs `task` between two batches, so that it may use the state machine. Returns its result.
  absl::Status RunBetweenBatches(absl::FunctionRef<absl::Status(kv::StateMachine&)> task);
  // Takes a step of garbage collection ahead of its time. Fails if the state machine has failed.
  absl::Status SweepNow();

  // Returns the size of the values that have been posted but not yet applied.
  size_t backlog_bytes() const { return mailbox_.backlog(); }
  // Returns the time spent so far on the current batch or durability check.
  absl::Duration stalled_for() const { return stall_meter_.Elapsed(); }
  Slot applied() const { return Slot(applied_.load(std::memory_order_acquire)); }

 private:
  // Results of the commands that this node proposed.
  struct Results {
    std::vector<PendingTable::AppliedCommand> completed;
    std::vector<uint64_t> superseded_sequences;  // Membership changes that did not take effect.
  };

  // Chosen values in the form that the state machine takes. Refers to the bytes of those values.
  struct Batch {
    std::vector<kv::SlotCommands> slots;
    std::vector<paxos::CommandId> command_ids;  // One per command in `slots`.
    // Holds an encoded copy of the configuration history for each slot that changes the history.
    // The last copy alone is not enough, because the state machine may write to the engine after
    // any slot of the batch.
    std::list<std::string> configurations;
    size_t bytes = 0;
  };

  absl::Duration RunOnce();  // One step of `worker_`. Returns the delay until the next step.
  std::vector<paxos::ChosenValue> TakeBatch();
  void Apply(const std::vector<paxos::ChosenValue>& slots) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Splits `slots` into commands. Membership changes are decided here and added to `results`.
  Batch Unpack(const std::vector<paxos::ChosenValue>& slots, const kv::StateMachine& machine,
               Results& results) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void CountUnflushedBytes(size_t bytes, MonotonicTime now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Returns true if the configuration history changed.
  bool UpdateConfigurations(const paxos::ChosenValue& chosen, Results& results)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void Publish(Slot applied, Results results);  // Completes the waiting writes and reads.
  void CheckDurableSlot(MonotonicTime now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Runs one step of garbage collection. Returns true if more steps are needed.
  bool Sweep() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void RunDueSweeps(MonotonicTime now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Stops applying permanently, and leaves the recovery to the host.
  void Fail(absl::string_view operation, const absl::Status& error)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  absl::Duration Flush();

  const Options options_;
  const Deps deps_;
  const std::unique_ptr<Worker> worker_;
  const std::unique_ptr<Worker> flush_worker_;
  Mailbox<paxos::ChosenValue> mailbox_;
  StallMeter stall_meter_;
  std::atomic<uint64_t> applied_;
  std::atomic<bool> flush_due_{false};
  std::atomic<uint64_t> flush_through_{0};
  std::deque<paxos::ChosenValue> queued_slots_;  // Accessed only by `worker_`.

  absl::Mutex mutex_;  // Held while applying slots or replacing the state.
  bool paused_ ABSL_GUARDED_BY(mutex_) = false;
  bool failed_ ABSL_GUARDED_BY(mutex_) = false;
  paxos::ConfigurationHistory configurations_ ABSL_GUARDED_BY(mutex_);
  MonotonicTime next_durable_check_time_ ABSL_GUARDED_BY(mutex_);
  SweepPacer sweep_pacer_ ABSL_GUARDED_BY(mutex_){options_.quota_bytes};
  Slot durable_slot_ ABSL_GUARDED_BY(mutex_);
  Slot flush_requested_slot_ ABSL_GUARDED_BY(mutex_);     // Applied slot at the last flush request.
  size_t bytes_since_flush_ ABSL_GUARDED_BY(mutex_) = 0;  // Total size of the applied values.
  int64_t remote_commands_ ABSL_GUARDED_BY(mutex_) = 0;   // See kv::Result.
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_APPLIER_H_
