// Rebuilds the state of a replica from its log and state engine after a restart.
#ifndef SYNOD_SERVICES_GROUP_RECOVERY_H_
#define SYNOD_SERVICES_GROUP_RECOVERY_H_

#include <cstdint>
#include <vector>

#include "common/base/ids.h"
#include "services/paxos/configuration.h"
#include "services/paxos/message.h"
#include "services/paxos/record.h"
#include "services/storage/log/acceptor_log.h"

namespace synod::group {

// `log` is the group's state in the log identified by `incarnation`. `applied` is the last slot in
// the engine, and `configurations` is the history as of that slot. `values` holds the log's values
// after `applied`, in ascending order.
//
// Values up to the log's chosen hint (acceptor_log.h) are recovered as chosen, unless log
// corruption may have destroyed a newer value for the slot or has caused the slot to be reopened
// for voting. All other values are recovered as accepted. The engine may lag behind the log's
// truncation point, in which case the replica waits for a snapshot.
//
// Never fails, because `log` already reports any lost records, and a log that is too damaged for
// safe voting cannot be opened.
paxos::RecoveredState Recover(const storage::LogState& log, uint64_t incarnation, Slot applied,
                              paxos::ConfigurationHistory configurations,
                              std::vector<paxos::AcceptedValue> values);

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_RECOVERY_H_
