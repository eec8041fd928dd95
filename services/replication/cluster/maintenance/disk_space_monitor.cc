#include "services/replication/cluster/maintenance/disk_space_monitor.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/await_result.h"
#include "services/replication/cluster/maintenance/automatic_changes.h"
#include "services/store/kv/alarms.h"
#include "synod/sharding/v1/state.pb.h"

namespace synod::cluster {
namespace {

// Timeout for the linearizable read and for the alarm proposal. If either fails, the next poll
// tries again.
constexpr absl::Duration kAlarmCallTimeout = absl::Seconds(1);

// Writes create new garbage during a defragmentation, so one may not be enough. The limit applies
// if the database is really full and the history is compacted continually.
constexpr int kMaxDefragmentationAttempts = 4;

}  // namespace

DiskSpaceMonitor::DiskSpaceMonitor(Limits limits, Probes probes, Backend* backend, Logger* logger)
    : limits_(limits),
      probes_(std::move(probes)),
      backend_(backend),
      logger_(logger),
      self_(backend->Status().self) {}

void DiskSpaceMonitor::Poll() {
  if (IsAlarmActive()) {
    attempt_count_ = 0;
    return;
  }
  const bool is_quota_exhausted = IsQuotaExhausted();
  if (LowSpaceReason(is_quota_exhausted).empty()) return;
  // The local state may be stale. For example, the operator may have just freed space and disarmed
  // the alarm. Check the alarm and the free space again after a linearizable read.
  const auto read_failure = AwaitResult<group::Failure>(
      [&](auto done) { backend_->AwaitReadable(backend_->Now() + kAlarmCallTimeout, done); });
  if (read_failure != group::Failure::kNone || IsAlarmActive()) return;
  const std::string reason = LowSpaceReason(is_quota_exhausted);
  if (reason.empty()) return;
  CancelDefragmentation();
  logger_
      ->Error(
          "low on space; raising NOSPACE alarm to stop writes; free up space, then run 'synodctl "
          "alarm disarm'")
      .With("reason", reason);
  const kv::Alarm alarm{self_, kv::AlarmType::kNoSpace};
  const auto outcome = AwaitResult<group::ProposeOutcome>([&](auto done) {
    backend_->Propose(
        {kv::AlarmRequest{.action = kv::AlarmAction::kActivate, .alarm = alarm}, {.member = self_}},
        backend_->Now() + kAlarmCallTimeout, done);
  });
  AuditRaisedAlarm(*logger_, alarm, outcome);
}

bool DiskSpaceMonitor::IsQuotaExhausted() {
  if (limits_.quota_bytes == 0) return false;
  const bool is_running = defragmentation_ != nullptr && !defragmentation_->is_done;
  if (defragmentation_ != nullptr && !is_running && !defragmentation_->status.ok()) {
    logger_->Warn("automatic defragmentation failed")
        .With("error", defragmentation_->status.message());
    defragmentation_ = nullptr;
    defragmented_revision_ = -1;
    defragmented_purges_ = 0;
  }
  const uint64_t size = backend_->Size().bytes;
  if (size >= limits_.quota_bytes + limits_.quota_bytes / 4) return true;
  if (size < limits_.quota_bytes) attempt_count_ = 0;
  if (size < limits_.quota_bytes || is_running) return false;
  const std::shared_ptr<const kv::ReadView> view = backend_->View();
  const kv::Revision compact_revision = view->compact_revision();
  const int64_t purges = view->shard_state() ? view->shard_state()->completed_purges() : 0;
  const bool has_new_garbage =
      compact_revision > defragmented_revision_ || purges > defragmented_purges_;
  if (attempt_count_ == kMaxDefragmentationAttempts || !has_new_garbage) return true;
  ++attempt_count_;
  logger_->Info("database has reached its quota; defragmenting").With("bytes", size);
  defragmented_revision_ = compact_revision;
  defragmented_purges_ = purges;
  defragmentation_ = std::make_shared<Defragmentation>();
  backend_->Defragment({defragmentation_, &defragmentation_->cancel},
                       [started = defragmentation_](const absl::Status& status) {
                         started->status = status;
                         started->is_done = true;
                       });
  return false;
}

void DiskSpaceMonitor::CancelDefragmentation() {
  if (defragmentation_ != nullptr) std::exchange(defragmentation_, nullptr)->cancel = true;
}

std::string DiskSpaceMonitor::LowSpaceReason(bool should_check_quota) {
  if (should_check_quota) {
    const uint64_t size = backend_->Size().bytes;
    if (size >= limits_.quota_bytes) {
      return absl::StrCat("database size (", size, " bytes) has reached --quota-backend-bytes (",
                          limits_.quota_bytes, ")");
    }
  }
  if (probes_.log_low_on_space()) return "cannot allocate the next log segment";
  if (limits_.reserve_bytes == 0) return "";
  const auto free_bytes = probes_.free_bytes();
  if (!free_bytes.ok()) {
    logger_->Warn("failed to check free disk space").With("error", free_bytes.status().message());
    return "";
  }
  if (*free_bytes >= limits_.reserve_bytes) return "";
  return absl::StrCat("free disk space (", *free_bytes, " bytes) is below --disk-reserve-bytes (",
                      limits_.reserve_bytes, ")");
}

bool DiskSpaceMonitor::IsAlarmActive() const {
  const auto alarms = backend_->View()->alarms().List(kv::AlarmType::kNoSpace);
  return std::any_of(alarms.begin(), alarms.end(),
                     [this](const kv::Alarm& alarm) { return alarm.member == self_; });
}

}  // namespace synod::cluster
