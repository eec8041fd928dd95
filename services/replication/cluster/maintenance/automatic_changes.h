// Writes the audit records of changes that a member proposes without a client's request.
//
// Thread safety: all functions are thread-safe.
#ifndef SYNOD_SERVICES_REPLICATION_CLUSTER_MAINTENANCE_AUTOMATIC_CHANGES_H_
#define SYNOD_SERVICES_REPLICATION_CLUSTER_MAINTENANCE_AUTOMATIC_CHANGES_H_

#include "common/log/audit_record.h"
#include "common/log/logger.h"
#include "services/replication/group/requests/outcome.h"

namespace synod::cluster {

inline AuditOutcome ProposalAuditOutcome(const group::ProposeOutcome& outcome) {
  if (IsOutcomeUnknown(outcome.failure)) return AuditOutcome::kUnknown;
  const bool succeeded =
      outcome.failure == group::Failure::kNone && outcome.result.error == kv::Error::kNone;
  return succeeded ? AuditOutcome::kSuccess : AuditOutcome::kFailure;
}

// Records an attempt to change `alarm`, with the same fields as for the Alarm RPC.
inline void AuditAlarmChange(Logger& logger, const kv::Alarm& alarm, const char* change,
                             const group::ProposeOutcome& outcome) {
  logger.Audit(
      {.action = "Alarm",
       .outcome = ProposalAuditOutcome(outcome),
       .details = {{"member", logger.member_names().NameOf(alarm.member)},
                   {"member_id", HexId(alarm.member)},
                   {"alarm", alarm.type == kv::AlarmType::kNoSpace ? "NOSPACE" : "CORRUPT"},
                   {"change", change}}});
}

inline void AuditRaisedAlarm(Logger& logger, const kv::Alarm& alarm,
                             const group::ProposeOutcome& outcome) {
  AuditAlarmChange(logger, alarm, "ACTIVATE", outcome);
}

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_CLUSTER_MAINTENANCE_AUTOMATIC_CHANGES_H_
