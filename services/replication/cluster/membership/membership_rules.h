// The rules for membership changes. They match etcd (server/etcdserver/server.go,
// api/membership/cluster.go).
//
// Unlike in etcd, a new member starts as non-voting and is promoted automatically once it has
// caught up (see MemberAttributes::auto_promote). Adding a member therefore never causes a loss of
// quorum. The quorum checks, which come from etcd, treat such a member as a voter even before its
// promotion.
//
// JoinMember has no counterpart in etcd. Unlike AddMember, it requires only a bare quorum to be
// connected, because several members may need to be replaced at once. It replaces a member only if
// that member is unreachable and a majority of the remaining voters is connected.
//
// Thread safety: all functions are pure.
#ifndef SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_MEMBERSHIP_RULES_H_
#define SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_MEMBERSHIP_RULES_H_

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "common/base/ids.h"
#include "services/paxos/configuration.h"
#include "services/replication/interface/member_change.h"

namespace synod::cluster {

// Replication progress of a non-voting member, as seen by the leader.
struct NonVotingProgress {
  uint64_t incarnation = 0;  // Identifies the member's log. 0 until the member has responded.
  Slot chosen_through;
  bool follows_live_log = false;  // See paxos::MemberProgress.
};

// The leader's current knowledge of the members. This information is not replicated.
struct ObservedMembers {
  NodeId self;                          // The leader.
  std::map<NodeId, std::string> names;  // Names received in peer handshakes.
  std::set<NodeId> connected;           // Excludes `self`.
  std::set<NodeId> stably_connected;    // Connected for at least etcd's HealthInterval.
  std::map<NodeId, NonVotingProgress> non_voting_progress;
  Slot chosen_through;
  // The leader's --max-learners. Members that await automatic promotion do not count toward it.
  int max_learners = 1;
  std::set<NodeId> absent;  // Silent for much longer than a restart takes.
  // The leader's --strict-reconfig-check. If false, adding or removing a member may cause a loss of
  // quorum.
  bool strict_reconfig_check = true;
};

// Result of validating a membership change.
struct NextConfiguration {
  MemberRejection rejection = MemberRejection::kNone;
  std::optional<paxos::Configuration> configuration;  // Set unless the change was rejected.
  NodeId added_id;  // ID of the new member, if the change adds one.
};

// Validates `change` and computes the next configuration. The ID of a new member is derived from
// the random number `id_seed`, unless the change carries its own random ID. Member IDs are
// therefore never reused, so a removed member cannot rejoin with its old data directory.
NextConfiguration ApplyChange(const paxos::Configuration& current, const MemberChange& change,
                              const ObservedMembers& observed, uint64_t id_seed);

// Returns a member that is ready for automatic promotion, or NodeId() if there is none.
NodeId FindPromotableMember(const paxos::Configuration& current, const ObservedMembers& observed);

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_MEMBERSHIP_RULES_H_
