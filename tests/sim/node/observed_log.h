// Wraps the production acceptor log of a simulated node and tracks outstanding syncs. Sync()
// returns immediately, but the records become durable only when the simulator completes the
// outstanding disk operations and calls Settle().
//
// Not thread-safe. Belongs to a single simulation run.
#ifndef SYNOD_TESTS_SIM_NODE_OBSERVED_LOG_H_
#define SYNOD_TESTS_SIM_NODE_OBSERVED_LOG_H_

#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "services/storage/log/acceptor_log.h"
#include "tests/sim/node/bug.h"
#include "tests/sim/world/coverage.h"

namespace synod::sim {

class ObservedLog final : public storage::AcceptorLog {
 public:
  // `coverage` must outlive this object. TruncateThrough() passes its slot to `map_truncation_slot`
  // and uses the result instead. This hook lets an injected bug truncate too far.
  ObservedLog(std::unique_ptr<storage::AcceptorLog> log, Coverage& coverage, Bug bug,
              std::function<Slot(Slot)> map_truncation_slot)
      : log_(std::move(log)),
        coverage_(coverage),
        bug_(bug),
        map_truncation_slot_(std::move(map_truncation_slot)) {}

  // Returns true if a sync has been issued since the last Settle().
  bool has_pending_sync() const { return has_pending_sync_; }
  // Called when the disk has completed all outstanding operations. Returns the records that became
  // durable.
  std::vector<paxos::Record> Settle() {
    has_pending_sync_ = false;
    return std::exchange(synced_records_, {});
  }

  uint64_t incarnation() const override { return log_->incarnation(); }
  std::vector<std::string> damage() const override { return log_->damage(); }
  storage::LogState State() const override { return log_->State(); }
  bool low_on_space() const override { return log_->low_on_space(); }
  uint64_t SizeBytes() const override { return log_->SizeBytes(); }
  absl::StatusOr<uint64_t> Scrub(storage::LogScrubCursor& cursor) const override {
    return log_->Scrub(cursor);
  }
  storage::LogRepairStatus repair_status() const override { return log_->repair_status(); }
  absl::Status Repair() override { return log_->Repair(); }

  absl::Status Append(absl::Span<const paxos::Record> records) override {
    appended_records_.insert(appended_records_.end(), records.begin(), records.end());
    return log_->Append(records);
  }

  absl::Status Sync() override {
    absl::Status status = log_->Sync();
    if (!status.ok()) return status;
    has_pending_sync_ = true;
    for (paxos::Record& record : appended_records_) synced_records_.push_back(std::move(record));
    appended_records_.clear();
    return status;
  }

  absl::Status TruncateThrough(Slot slot, storage::TruncationKind kind) override {
    if (bug_ == Bug::kTruncateAfterSwap) kind = storage::TruncationKind::kLazy;
    if (kind == storage::TruncationKind::kDurable && bug_ != Bug::kInstallSnapshotBeforeSync)
      has_pending_sync_ = true;
    const uint64_t size_before = log_->SizeBytes();
    absl::Status status = log_->TruncateThrough(map_truncation_slot_(slot), kind);
    if (log_->SizeBytes() < size_before) coverage_.Hit(CoveragePoint::kLogTruncated);
    return status;
  }

  absl::StatusOr<std::vector<paxos::AcceptedValue>> ReadValues(Slot first, Slot last,
                                                               size_t max_bytes) const override {
    return log_->ReadValues(first, last, max_bytes);
  }
  absl::StatusOr<std::vector<paxos::AcceptedValue>> ReadAbove(Slot first) const override {
    return log_->ReadAbove(first);
  }

 private:
  const std::unique_ptr<storage::AcceptorLog> log_;
  Coverage& coverage_;
  const Bug bug_;
  const std::function<Slot(Slot)> map_truncation_slot_;
  std::vector<paxos::Record> appended_records_;
  std::vector<paxos::Record> synced_records_;
  bool has_pending_sync_ = false;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_NODE_OBSERVED_LOG_H_
