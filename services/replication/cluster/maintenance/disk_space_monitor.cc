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

// If the others can serve only while this member links them, it is needed again after each attempt
// to drop out. The delay between the attempts therefore doubles, up to this limit.
constexpr absl::Duration kMaxDisarmDelay = absl::Minutes(10);

}  // namespace

DiskSpaceMonitor::DiskSpaceMonitor(Limits limits, Probes probes, Actions actions, Backend* backend,
                                   Logger* logger)
    : limits_(limits),
      probes_(std::move(probes)),
      actions_(std::move(actions)),
      backend_(backend),
      logger_(logger),
      self_(backend->Status().self) {
  if (limits_.awaits_peers) last_dispensable_time_ = backend_->Now();
}

void DiskSpaceMonitor::Poll() {
  Measure();

  // Report before asking the others, so that two members never count on each other.
  const bool has_headroom = !FindLack(limits_.reserve_bytes + limits_.headroom_bytes);
  actions_.report_spare_resources(has_headroom && !drop_out_cause_ && !IsAlarmActive());

  // A member returns only with a margin, because catching up takes space.
  const uint64_t margin_bytes = drop_out_cause_ ? limits_.reserve_bytes / 4 : 0;
  const std::optional<Lack> lack = FindLack(limits_.reserve_bytes + margin_bytes);
  const MonotonicTime now = backend_->Now();
  if (lack) {
    last_lack_time_ = now;
    if (IsDispensable()) return DropOut(*lack);
    // The others may be electing a leader, or may not have connected yet.
    if (now < last_dispensable_time_ + limits_.settle_time) return;
  } else if (drop_out_cause_ && now < last_lack_time_ + limits_.settle_time) {
    return;
  }

  if (std::exchange(drop_out_cause_, std::nullopt)) {
    logger_
        ->Info(lack ? "returning, because the quorum needs this member"
                    : "returning, because the shortage has ended")
        .AsTransition();
    actions_.come_back();
  }
  RaiseAlarmIfLow();
}

std::optional<DiskSpaceMonitor::Lack> DiskSpaceMonitor::FindLack(uint64_t min_free_bytes) const {
  if (std::string reason = DiskReason(min_free_bytes); !reason.empty())
    return Lack{Shortage::kDiskSpace, std::move(reason)};
  if (probes_.lacks_descriptors())
    return Lack{Shortage::kDescriptors, "no file descriptor is left; raise the limit"};
  return std::nullopt;
}

bool DiskSpaceMonitor::IsDispensable() {
  // An earlier run of this member may have raised the alarm for the disk.
  const bool is_below_quota = limits_.quota_bytes == 0 || QuotaReason().empty();
  if (!earliest_disarm_time_ && IsAlarmActive() && is_below_quota &&
      !DiskReason(limits_.reserve_bytes).empty())
    earliest_disarm_time_ = backend_->Now() + disarm_delay_;

  // During any other alarm, the member stays to apply the deletes that free its space.
  const bool is_in = !drop_out_cause_;
  if (is_in && (earliest_disarm_time_ ? backend_->Now() < *earliest_disarm_time_ : IsAlarmActive()))
    return false;
  if (!probes_.can_others_serve()) return false;

  if (earliest_disarm_time_) {
    if (!ChangeAlarm(kv::AlarmAction::kDeactivate)) return false;
    earliest_disarm_time_.reset();
    disarm_delay_ = std::min(2 * disarm_delay_, kMaxDisarmDelay);
  }
  last_dispensable_time_ = backend_->Now();
  return true;
}

void DiskSpaceMonitor::DropOut(const Lack& lack) {
  if (std::exchange(drop_out_cause_, lack.shortage) != lack.shortage) {
    logger_->Error("dropping out until the shortage ends; the other members keep serving")
        .AsTransition()
        .With("reason", lack.reason);
  }
  actions_.drop_out(lack.shortage);
}

void DiskSpaceMonitor::RaiseAlarmIfLow() {
  if (IsAlarmActive()) {
    attempt_count_ = 0;
    return;
  }
  const bool is_quota_exhausted = IsQuotaExhausted();
  if (!is_quota_exhausted && DiskReason(limits_.reserve_bytes).empty()) {
    return earliest_disarm_time_.reset();
  }

  // The local state may be stale. For example, the operator may have just freed space and disarmed
  // the alarm. Check the alarm and the free space again after a linearizable read. A member that
  // has returned with a full disk may never catch up, so only the quota depends on that read.
  const auto read_failure = AwaitResult<group::Failure>(
      [&](auto done) { backend_->AwaitReadable(backend_->Now() + kAlarmCallTimeout, done); });
  if (!backend_->has_leader() || IsAlarmActive()) return;
  Measure();
  const std::string quota_reason =
      is_quota_exhausted && read_failure == group::Failure::kNone ? QuotaReason() : "";
  const std::string reason =
      quota_reason.empty() ? DiskReason(limits_.reserve_bytes) : quota_reason;
  if (reason.empty()) return;

  CancelDefragmentation();
  logger_
      ->Error(
          "low on space; raising NOSPACE alarm to stop writes; free up space, then run 'synodctl "
          "alarm disarm'")
      .With("reason", reason);
  if (!quota_reason.empty()) {
    earliest_disarm_time_.reset();
  } else if (!earliest_disarm_time_) {
    earliest_disarm_time_ = backend_->Now() + disarm_delay_;
  }
  ChangeAlarm(kv::AlarmAction::kActivate);
}

bool DiskSpaceMonitor::ChangeAlarm(kv::AlarmAction action) {
  const kv::Alarm alarm{self_, kv::AlarmType::kNoSpace};
  const auto outcome = AwaitResult<group::ProposeOutcome>([&](auto done) {
    backend_->Propose({kv::AlarmRequest{.action = action, .alarm = alarm}, {.member = self_}},
                      backend_->Now() + kAlarmCallTimeout, done);
  });
  if (action == kv::AlarmAction::kActivate) {
    AuditRaisedAlarm(*logger_, alarm, outcome);
  } else {
    AuditAlarmChange(*logger_, alarm, "DEACTIVATE", outcome);
  }
  return outcome.failure == group::Failure::kNone;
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

std::string DiskSpaceMonitor::QuotaReason() const {
  const uint64_t size = backend_->Size().bytes;
  if (size < limits_.quota_bytes) return "";
  return absl::StrCat("database size (", size, " bytes) has reached --quota-backend-bytes (",
                      limits_.quota_bytes, ")");
}

std::string DiskSpaceMonitor::DiskReason(uint64_t min_free_bytes) const {
  if (probes_.log_low_on_space()) return "cannot allocate the next log segment";
  // A failed measurement is no proof of a full disk.
  if (free_bytes_.value_or(min_free_bytes) >= min_free_bytes) return "";
  return absl::StrCat("free disk space (", *free_bytes_, " bytes) is below --disk-reserve-bytes (",
                      limits_.reserve_bytes, ")");
}

void DiskSpaceMonitor::Measure() {
  free_bytes_ = probes_.free_bytes();
  if (!free_bytes_.ok())
    logger_->Warn("failed to check free disk space").With("error", free_bytes_.status().message());
}

bool DiskSpaceMonitor::IsAlarmActive() const {
  const auto alarms = backend_->View()->alarms().List(kv::AlarmType::kNoSpace);
  return std::any_of(alarms.begin(), alarms.end(),
                     [this](const kv::Alarm& alarm) { return alarm.member == self_; });
}

}  // namespace synod::cluster
