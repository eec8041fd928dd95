// Rebuilds the state of a replica from its log and state engine after a restart.
#ifndef SYNOD_SERVICES_REPLICATION_GROUP_RECOVERY_H_
#define SYNOD_SERVICES_REPLICATION_GROUP_RECOVERY_H_

#include <cstdint>
#include <vector>

#include "common/base/ids.h"
#include "services/paxos/configuration.h"
#include "services/paxos/message.h"
#include "services/paxos/record.h"
#include "services/storage/log/acceptor_log.h"

namespace synod::group {

// `log` holds what was read from the acceptor log, and `incarnation` is the unique ID of that log.
// `applied` is the last slot applied to the engine, and `configurations` is the configuration
// history as of that slot. `values` holds the log's values after `applied`, in ascending order.
//
// LogState::chosen_hint is the highest slot that the log knows to be chosen. Values up to that slot
// are recovered as chosen, and later votes are recovered as accepted. After log corruption, a vote
// at or below that slot is also recovered only as accepted if a newer value may have been lost, or
// if this node cast the vote after losing the chosen value. The engine may lag behind the log's
// truncation point, in which case the replica waits for a snapshot.
//
// This function cannot fail. `log` already describes any lost records. If the damage had made
// voting unsafe, opening the log would have failed.
paxos::RecoveredState Recover(const storage::LogState& log, uint64_t incarnation, Slot applied,
                              paxos::ConfigurationHistory configurations,
                              std::vector<paxos::AcceptedValue> values);

}  // namespace synod::group

#endif  // SYNOD_SERVICES_REPLICATION_GROUP_RECOVERY_H_
