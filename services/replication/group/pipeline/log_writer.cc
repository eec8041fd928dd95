#include "services/replication/group/pipeline/log_writer.h"

#include <algorithm>
#include <iterator>
#include <utility>
#include <variant>

#include "common/base/check.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"

namespace synod::group {
namespace {

size_t RecordCost(const paxos::Record& record) {
  size_t cost = sizeof record;
  if (const auto* accepted = std::get_if<paxos::AcceptedRecord>(&record)) {
    cost += accepted->value.bytes().size();
  } else if (const auto* learned = std::get_if<paxos::LearnedRecord>(&record)) {
    cost += learned->value.bytes().size();
  }
  return cost;
}

template <class T>
void Append(std::vector<T>& to, std::vector<T> from) {
  if (to.empty()) {
    to = std::move(from);
  } else {
    std::move(from.begin(), from.end(), std::back_inserter(to));
  }
}

}  // namespace

LogWriter::LogWriter(const Deps& deps, std::unique_ptr<Worker> worker, Callbacks callbacks,
                     absl::Duration disk_full_retry_interval)
    : deps_(deps),
      callbacks_(std::move(callbacks)),
      disk_full_retry_interval_(disk_full_retry_interval),
      worker_(std::move(worker)),
      mailbox_(worker_.get()),
      stall_meter_(deps.clock),
      size_bytes_(deps.log->SizeBytes()) {}

void LogWriter::Start() {
  worker_->Start([this] { return RunOnce(); });
}

void LogWriter::Post(std::vector<paxos::Record> records, DeferredWork work) {
  size_t cost = 0;
  for (const paxos::Record& record : records) cost += RecordCost(record);
  mailbox_.Post({std::move(records), std::move(work), {}, cost}, cost);
}

void LogWriter::TruncateThrough(Slot slot) {
  TruncateDurably(slot, nullptr);
}

void LogWriter::TruncateDurably(Slot slot, std::function<void()> done) {
  pending_truncation_count_.fetch_add(1, std::memory_order_relaxed);
  mailbox_.Post({{}, {}, {slot, std::move(done)}, 0}, 0);
}

void LogWriter::RequestRepair() {
  if (!is_repair_due_.exchange(true)) Post({}, {});
}

std::optional<uint64_t> LogWriter::size_bytes_if_stable() const {
  if (pending_truncation_count_.load(std::memory_order_acquire) != 0) return std::nullopt;
  return size_bytes();
}

absl::Duration LogWriter::RunOnce() {
  if (phase_ == Phase::kFailed) return absl::InfiniteDuration();
  for (const auto& done : std::exchange(truncation_callbacks_, {})) done();
  if (phase_ == Phase::kSynced) ReleasePendingItems();

  const size_t first_index = pending_items_.size();
  Append(pending_items_, mailbox_.Take());
  if (pending_items_.empty()) return absl::InfiniteDuration();
  if (first_index == 0) stall_meter_.Begin();
  if (absl::Status status = RunPendingTruncations(first_index); !status.ok()) {
    return Fail("truncating the acceptor log", status);
  }
  if (is_repair_due_.exchange(false)) {
    if (absl::Status status = deps_.log->Repair(); !status.ok())
      return Fail("repairing the acceptor log", status);
  }
  const absl::Duration until_retry = next_retry_time_ - deps_.clock->Monotonic();
  // While the disk is full, new items must not trigger an early retry.
  const absl::Duration wait =
      phase_ == Phase::kDiskFull && until_retry > absl::ZeroDuration() ? until_retry : Persist();
  size_bytes_.store(deps_.log->SizeBytes(), std::memory_order_relaxed);
  return truncation_callbacks_.empty() ? wait : absl::ZeroDuration();
}

absl::Status LogWriter::RunPendingTruncations(size_t first_index) {
  for (size_t i = first_index; i < pending_items_.size(); ++i) {
    Truncation& truncation = pending_items_[i].truncation;
    if (!truncation.slot) continue;
    const auto kind =
        truncation.done ? storage::TruncationKind::kDurable : storage::TruncationKind::kLazy;
    RETURN_IF_ERROR(deps_.log->TruncateThrough(truncation.slot, kind));
    size_bytes_.store(deps_.log->SizeBytes(), std::memory_order_relaxed);
    pending_truncation_count_.fetch_sub(1, std::memory_order_release);
    if (truncation.done) truncation_callbacks_.push_back(std::move(truncation.done));
  }
  return absl::OkStatus();
}

absl::Duration LogWriter::Persist() {
  const MonotonicTime start = deps_.clock->Monotonic();
  const bool was_full = phase_ == Phase::kDiskFull;
  if (was_full) {
    if (auto status = deps_.log->Sync(); !status.ok()) return HandleSyncError(status);
    phase_ = Phase::kWriting;
    deps_.logger->Info("resuming acceptor log writes");
  }
  size_t records = 0;
  for (size_t i = appended_count_; i < pending_items_.size(); ++i)
    records += pending_items_[i].records.size();
  if (auto status = AppendPendingRecords(); !status.ok())
    return Fail("writing the acceptor log", status);
  if (records == 0 && !was_full) {
    ReleasePendingItems();
    return absl::InfiniteDuration();
  }
  if (records > 0) {
    if (auto status = deps_.log->Sync(); !status.ok()) return HandleSyncError(status);
    deps_.metrics->log_sync_seconds.Observe(
        absl::ToDoubleSeconds(deps_.clock->Monotonic() - start));
    deps_.metrics->log_batch_records.Observe(static_cast<double>(records));
  }
  phase_ = Phase::kSynced;
  return absl::ZeroDuration();
}

absl::Status LogWriter::AppendPendingRecords() {
  for (; appended_count_ < pending_items_.size(); ++appended_count_) {
    const std::vector<paxos::Record>& records = pending_items_[appended_count_].records;
    if (records.empty()) continue;
    RETURN_IF_ERROR(deps_.log->Append(records));
  }
  return absl::OkStatus();
}

absl::Duration LogWriter::HandleSyncError(const absl::Status& status) {
  if (!IsShortage(status)) return Fail("syncing the acceptor log", status);
  if (phase_ != Phase::kDiskFull) {
    deps_.logger
        ->Error(
            absl::IsResourceExhausted(status)
                ? "disk full; this member cannot vote or acknowledge writes until space is freed"
                : "cannot create a log segment; this member cannot vote or acknowledge writes "
                  "until the cause ends")
        .AsTransition()
        .With("error", status.message());
  }
  phase_ = Phase::kDiskFull;
  next_retry_time_ = deps_.clock->Monotonic() + disk_full_retry_interval_;
  return disk_full_retry_interval_;
}

// Passes the deferred work of all pending items to `on_durable` in a single call. This is the work
// that had to wait until the log was synced, such as sending replies.
void LogWriter::ReleasePendingItems() {
  SYNOD_CHECK(phase_ != Phase::kDiskFull && appended_count_ == pending_items_.size())
      << "work would be released before its records are durable";
  std::vector<Item> items = std::exchange(pending_items_, {});
  appended_count_ = 0;
  phase_ = Phase::kWriting;
  stall_meter_.End();
  size_t cost = 0;
  DeferredWork work;
  for (Item& item : items) {
    cost += item.cost_bytes;
    work.token = std::max(work.token, item.work.token);
    Append(work.messages, std::move(item.work.messages));
    Append(work.learn_replies, std::move(item.work.learn_replies));
  }
  mailbox_.MarkDone(cost);
  if (work.token != 0 || !work.messages.empty() || !work.learn_replies.empty()) {
    callbacks_.on_durable(std::move(work));
  }
}

absl::Duration LogWriter::Fail(absl::string_view operation, const absl::Status& error) {
  phase_ = Phase::kFailed;
  callbacks_.fatal(operation, error);
  return absl::InfiniteDuration();
}

}  // namespace synod::group
