#include "services/cluster/maintenance/disk_space_monitor.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/await_result.h"
#include "services/cluster/maintenance/automatic_changes.h"

namespace synod::cluster {
namespace {

// Timeout for the linearizable read and for the alarm proposal. If either fails, the next poll
// tries again.
constexpr absl::Duration kAlarmCallTimeout = absl::Seconds(1);

}  // namespace

DiskSpaceMonitor::DiskSpaceMonitor(Limits limits, Probes probes, Backend* backend, Logger* logger)
    : limits_(limits),
      probes_(std::move(probes)),
      backend_(backend),
      logger_(logger),
      self_(backend->Status().self) {}

void DiskSpaceMonitor::Poll() {
  if (LowSpaceReason().empty() || IsAlarmActive()) return;
  // The local state may be stale. For example, the operator may have just freed space and disarmed
  // the alarm. Check the alarm and the free space again after a linearizable read.
  const auto read_failure = AwaitResult<group::Failure>(
      [&](auto done) { backend_->AwaitReadable(backend_->Now() + kAlarmCallTimeout, done); });
  if (read_failure != group::Failure::kNone || IsAlarmActive()) return;
  const std::string reason = LowSpaceReason();
  if (reason.empty()) return;
  logger_
      ->Error(
          "low on space; raising NOSPACE alarm to stop writes; free up space, then run 'etcdctl "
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

std::string DiskSpaceMonitor::LowSpaceReason() {
  if (limits_.quota_bytes > 0) {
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
  const auto alarms = backend_->View()->Alarms(kv::AlarmType::kNoSpace).response.alarms;
  return std::any_of(alarms.begin(), alarms.end(),
                     [this](const kv::Alarm& alarm) { return alarm.member == self_; });
}

}  // namespace synod::cluster
