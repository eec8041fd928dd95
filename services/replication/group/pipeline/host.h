// The interface between the Paxos group (group.h) and the member that hosts it
// (cluster/local_member.h).
//
// All methods are called on the group's workers and must not block.
#ifndef SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_HOST_H_
#define SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_HOST_H_

#include <vector>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/types/span.h"
#include "common/base/monotonic_time.h"
#include "services/paxos/configuration.h"
#include "services/paxos/message.h"
#include "services/paxos/ready.h"
#include "services/paxos/replica.h"
#include "services/replication/group/pipeline/applied_state.h"
#include "services/store/kv/model/types.h"

namespace synod::group {

class Host {
 public:
  virtual ~Host() = default;

  // Sends messages to other members. Delivery is best effort.
  virtual void Send(std::vector<paxos::Message> messages) = 0;

  // Starts fetching a snapshot to replace the local state (see applier.h). The host reports the
  // result with Group::OnFetchDone().
  virtual void FetchSnapshot(const paxos::SnapshotFetch& request) = 0;

  // Reports the current replica status. `last_contact` is the time of the last contact with a
  // quorum (on the leader) or with the leader (on a follower).
  virtual void OnStatus(const paxos::ReplicaStatus& status, MonotonicTime last_contact) = 0;
  // Reports the replication progress of the other members. On the leader, this is called on every
  // tick.
  virtual void OnProgress(std::vector<paxos::MemberProgress> progress) = 0;

  // See paxos::Replica::SetFitToLead(). Called on every tick.
  virtual bool IsFitToLead(const paxos::Configuration& /*configuration*/) const { return true; }

  // Reports the results of newly applied commands, in order, before any waiter is notified.
  virtual void OnResults(absl::Span<const kv::Result> /*results*/) {}
  // Called when the applied slot has advanced.
  virtual void OnApplied() = 0;

  // Reports the membership as of the last applied slot.
  virtual void OnConfigurationChanged(const paxos::ConfigurationHistory& configurations) = 0;

  // Called when this member must stop participating. OnWiped() means that the member's log was lost
  // and recreated. This is detected because the new log's incarnation (a random ID) differs from
  // the one that the peers have recorded. OnRemoved() means that the member was removed from the
  // cluster. At most one of these methods is called, and only once.
  virtual void OnWiped() = 0;
  virtual void OnRemoved() = 0;

  // Called when `operation` fails on the acceptor log. The process must stop (FatalHandler).
  virtual void OnLogFailure(absl::string_view operation, const absl::Status& error) = 0;

  // Called when `operation` fails on `state`, the key-value state (applied_state.h). The group does
  // not retry the operation.
  virtual void OnStateFailure(const State& state, absl::string_view operation,
                              const absl::Status& error) = 0;
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_HOST_H_
