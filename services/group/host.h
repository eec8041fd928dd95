// What a group asks of the process that it lives in, and tells it.
//
// Called on the group's workers; no method may block.
#ifndef SYNOD_SERVICES_GROUP_HOST_H_
#define SYNOD_SERVICES_GROUP_HOST_H_

#include <vector>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "absl/types/span.h"
#include "services/group/apply/applied_state.h"
#include "services/kv/types.h"
#include "services/paxos/configuration.h"
#include "services/paxos/message.h"
#include "services/paxos/ready.h"
#include "services/paxos/replica.h"

namespace synod::group {

class Host {
 public:
  virtual ~Host() = default;

  // To other members. Messages may get lost.
  virtual void Send(std::vector<paxos::Message> messages) = 0;

  // Fetches a snapshot and puts it in the place of the state (applier.h); Group::FetchEnded ends
  // it.
  virtual void Fetch(const paxos::SnapshotFetch& request) = 0;

  // The replica as it is now. `contact` is when a quorum (leader) or the leader (follower) was last
  // heard, monotonic. `progress`: of the other members, at each tick of a leader.
  virtual void OnStatus(const paxos::ReplicaStatus& status, absl::Duration last_contact) = 0;
  virtual void OnProgress(std::vector<paxos::MemberProgress> progress) = 0;

  // What came of the commands just applied, in order, before anybody else is told.
  virtual void OnResults(absl::Span<const kv::Result> /*results*/) {}
  // The state shows more than before.
  virtual void OnApplied() = 0;

  // The members, as of the last slot applied.
  virtual void OnConfigured(const paxos::ConfigurationHistory& configurations) = 0;

  // This member must not take part any more: others know it by another log (OnWiped), or it was
  // removed. At most one of them is called, once.
  virtual void OnWiped() = 0;
  virtual void OnRemoved() = 0;

  // `state` failed while the group was `doing` something with it, which it does not do any more.
  virtual void OnStateFailure(const State& state, absl::string_view operation,
                              const absl::Status& error) = 0;
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_HOST_H_
