// Recovers a member's state at startup and completes any interrupted snapshot installation
// (snapshot_receiver.h).
//
// Thread safety: these functions are stateless. They block on disk I/O.
#ifndef SYNOD_SERVICES_REPLICATION_CLUSTER_SNAPSHOT_STATE_RECOVERY_H_
#define SYNOD_SERVICES_REPLICATION_CLUSTER_SNAPSHOT_STATE_RECOVERY_H_

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "services/paxos/configuration.h"
#include "services/paxos/record.h"
#include "services/replication/cluster/snapshot/state_store.h"
#include "services/storage/log/acceptor_log.h"

namespace synod::cluster {

// Opens the member's key-value state. If the state is corrupt, moves it aside and starts with an
// empty state. The member later rebuilds the state from its log or from a peer. If a fully
// downloaded snapshot is newer than the state, this function verifies the snapshot, truncates `log`
// and then installs the snapshot.
//
// Appends one line to `warnings` for each problem that was handled. Returns absl::CancelledError if
// `stop_requested` returns true while a snapshot is being verified.
absl::StatusOr<std::shared_ptr<group::State>> RecoverState(const StateStorage& state_storage,
                                                           storage::AcceptorLog& log,
                                                           std::function<bool()> stop_requested,
                                                           std::vector<std::string>& warnings);

// Returns the Paxos state that the consensus core needs in order to restart.
// `initial_configuration` is the first configuration of the cluster, if known. The resulting
// configuration history is empty if the membership must be obtained from another member.
absl::StatusOr<paxos::RecoveredState> RecoverReplica(
    const storage::AcceptorLog& log, const kv::StateMachine& machine,
    const std::optional<paxos::Configuration>& initial_configuration);

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_CLUSTER_SNAPSHOT_STATE_RECOVERY_H_
