#include "services/replication/cluster/maintenance/alarm_cleaner.h"

#include <vector>

#include "common/base/await_result.h"
#include "services/replication/cluster/maintenance/automatic_changes.h"
#include "services/store/kv/alarms.h"

namespace synod::cluster {

void AlarmCleaner::Poll(const paxos::ConfigurationHistory& history) {
  if (history.empty()) return;
  for (const NodeId member : history.Members()) known_members_.insert(member);
  const paxos::Configuration& current = *history.latest().configuration;
  // The current members are all known, so equal sizes mean that none has been removed.
  if (known_members_.size() == current.members().size()) return;
  const NodeStatus status = backend_->Status();
  if (!status.is_leader) return;
  const std::vector<kv::Alarm> alarms = backend_->View()->alarms().List(kv::AlarmType::kNoSpace);
  for (const kv::Alarm& alarm : alarms) {
    if (current.Contains(alarm.member) || !known_members_.contains(alarm.member)) continue;
    const kv::AlarmRequest request{.action = kv::AlarmAction::kDeactivate, .alarm = alarm};
    const auto outcome = AwaitResult<group::ProposeOutcome>([&](auto done) {
      backend_->Propose({request, {.member = status.self}}, backend_->Now() + absl::Seconds(1),
                        done);
    });
    AuditAlarmChange(*logger_, alarm, "DEACTIVATE", outcome);
  }
}

}  // namespace synod::cluster
