// Disarms the NOSPACE alarms of removed members, whose disks no longer matter. Two kinds of alarms
// stay active: a CORRUPT alarm, which needs an operator's judgment, and an alarm that a client has
// raised for an ID that was never a member.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_REPLICATION_CLUSTER_MAINTENANCE_ALARM_CLEANER_H_
#define SYNOD_SERVICES_REPLICATION_CLUSTER_MAINTENANCE_ALARM_CLEANER_H_

#include <set>

#include "common/base/ids.h"
#include "common/log/logger.h"
#include "services/paxos/configuration.h"
#include "services/replication/interface/backend.h"

namespace synod::cluster {

class AlarmCleaner {
 public:
  // `backend` and `logger` must outlive this object.
  AlarmCleaner(Backend* backend, Logger* logger) : backend_(backend), logger_(logger) {}

  // Records the members in `history`, which holds the applied configurations. On the leader, also
  // disarms the alarms, blocking for up to a second each. The next poll retries after a failure.
  void Poll(const paxos::ConfigurationHistory& history);

 private:
  Backend* const backend_;
  Logger* const logger_;
  std::set<NodeId> known_members_;  // Includes removed members. IDs are never reused.
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_CLUSTER_MAINTENANCE_ALARM_CLEANER_H_
