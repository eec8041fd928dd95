// The log writer owns the acceptor log. It persists several batches of Paxos output (paxos::Ready)
// with a single sync, and then releases the work that was waiting for their records.
//
// One iteration of the writer's loop writes and syncs the records, and the next iteration releases
// the dependent work. A failed write or sync terminates the process (FatalHandler), unless the disk
// is full. In that case, the unwritten records and all dependent work remain pending until space is
// available. Truncations continue in the meantime because they may free space.
//
// Thread safety: Post(), the truncation methods and the accessors are thread-safe.
#ifndef SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_LOG_WRITER_H_
#define SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_LOG_WRITER_H_

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "common/base/clock.h"
#include "common/log/logger.h"
#include "services/paxos/ready.h"
#include "services/replication/group/runtime/mailbox.h"
#include "services/replication/group/runtime/metrics.h"
#include "services/replication/group/runtime/stall_meter.h"
#include "services/replication/group/runtime/worker.h"
#include "services/storage/log/acceptor_log.h"

namespace synod::group {

class LogWriter {
 public:
  // Work that must wait until the records of one or more Ready batches are durable. Replies to
  // catch-up requests (`learn_replies`) must also wait, because their values are read from the log.
  // Until the chosen value of a slot has been written, the log may still return an older value that
  // was accepted but never chosen.
  struct DeferredWork {
    paxos::PersistToken token = 0;
    std::vector<paxos::Message> messages;
    std::vector<paxos::LearnReply> learn_replies;
  };

  // Both callbacks run on the LogWriter's worker thread and must not block.
  struct Callbacks {
    // Called once all records are durable, up to and including those posted with `work`.
    std::function<void(DeferredWork work)> on_durable;
    FatalHandler fatal;
  };

  // All dependencies must outlive the writer.
  struct Deps {
    storage::AcceptorLog* log;
    GroupMetrics* metrics;
    Logger* logger;
    const Clock* clock;
  };

  // While the disk is full, writes are retried every `disk_full_retry_interval`.
  LogWriter(const Deps& deps, std::unique_ptr<Worker> worker, Callbacks callbacks,
            absl::Duration disk_full_retry_interval = absl::Seconds(1));

  void Start();
  // Stops writing. Records that are not yet durable are discarded, as in a crash.
  void Stop() { worker_->Stop(); }

  // Queues `records`. `work` is passed to `on_durable` once the records are durable.
  void Post(std::vector<paxos::Record> records, DeferredWork work);

  // Truncates all slots up to and including `slot`. The truncation may not survive a restart.
  void TruncateThrough(Slot slot);

  // Like TruncateThrough(), but runs `done` on the worker once the truncation is durable. If a full
  // disk is blocking some records, the truncation does not wait for them. This is safe because the
  // blocked records at or below `slot` become obsolete too.
  void TruncateDurably(Slot slot, std::function<void()> done);

  // Schedules a call of AcceptorLog::Repair(). Thread-safe.
  void RequestRepair();

  // Returns the size of the records that have been posted but are not yet durable.
  size_t backlog_bytes() const { return mailbox_.backlog(); }
  uint64_t size_bytes() const { return size_bytes_.load(std::memory_order_relaxed); }  // Log size.

  // Like size_bytes(), but returns nullopt while a pending truncation may still reduce the size.
  std::optional<uint64_t> size_bytes_if_stable() const;

  // Returns how long the oldest pending record has been waiting to become durable.
  absl::Duration stalled_for() const { return stall_meter_.Elapsed(); }

 private:
  enum class Phase : uint8_t {
    kWriting,
    kSynced,    // All pending items are durable. The next iteration releases them.
    kDiskFull,  // The last sync must be repeated at `next_retry_time_`.
    kFailed,    // The writer has called `fatal` and does nothing more.
  };
  struct Truncation {
    Slot slot;                   // Unset if the item is not a truncation.
    std::function<void()> done;  // Set if the truncation must be durable.
  };
  struct Item {
    std::vector<paxos::Record> records;
    DeferredWork work;
    Truncation truncation;
    size_t cost_bytes = 0;
  };

  absl::Duration RunOnce();  // Runs one iteration and returns the delay until the next one.
  // Executes the truncations in `pending_items_`, starting at `first_index`.
  absl::Status RunPendingTruncations(size_t first_index);
  // Makes the pending records durable, unless the disk is full. Like HandleSyncError() and Fail(),
  // returns the delay until the next iteration.
  absl::Duration Persist();
  // Appends the pending records to the log. After a failed sync, the log accepts no records until a
  // sync succeeds.
  absl::Status AppendPendingRecords();
  absl::Duration HandleSyncError(const absl::Status& status);
  void ReleasePendingItems();
  absl::Duration Fail(absl::string_view operation, const absl::Status& error);

  const Deps deps_;
  const Callbacks callbacks_;
  const absl::Duration disk_full_retry_interval_;
  const std::unique_ptr<Worker> worker_;
  Mailbox<Item> mailbox_;

  // The following fields are accessed only by the worker.
  Phase phase_ = Phase::kWriting;
  std::vector<Item> pending_items_;  // Dequeued items whose work has not been released.
  size_t appended_count_ = 0;        // Number of pending items already appended to the log.
  std::vector<std::function<void()>> truncation_callbacks_;  // Run in the next iteration.
  MonotonicTime next_retry_time_;

  StallMeter stall_meter_;
  std::atomic<bool> is_repair_due_{false};
  std::atomic<uint64_t> size_bytes_;
  std::atomic<size_t> pending_truncation_count_{0};
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_LOG_WRITER_H_
