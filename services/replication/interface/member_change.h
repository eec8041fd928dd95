// Value types for etcd's Cluster service, which lists the members and changes the membership.
#ifndef SYNOD_SERVICES_REPLICATION_INTERFACE_MEMBER_CHANGE_H_
#define SYNOD_SERVICES_REPLICATION_INTERFACE_MEMBER_CHANGE_H_

#include <cstdint>
#include <functional>
#include <string>
#include <variant>
#include <vector>

#include "common/base/ids.h"
#include "services/replication/group/requests/outcome.h"
#include "services/store/kv/model/cluster_version.h"

namespace synod::cluster {

struct Member {
  NodeId id;
  std::string name;  // Empty until the member has started.
  std::vector<std::string> peer_urls;
  std::vector<std::string> client_urls;  // Empty until the member has reported them.
  bool non_voting = false;
  // Unknown while there is no connection to the member, because it may restart with another
  // release.
  kv::ClusterVersionRange supported_versions = {};
  bool has_dropped_out = false;  // According to the last probe of another member.
};

// Adds a member. Every new member starts as a non-voting member (a learner in etcd). Unless
// `non_voting` is set, the member is promoted automatically once it has caught up.
struct AddMember {
  std::vector<std::string> peer_urls;
  bool non_voting = false;
};

struct RemoveMember {
  NodeId id;
  // If not empty, the member is removed only if these voters are in sync and verified.
  std::vector<NodeId> kept_voters = {};
};

struct UpdateMember {
  NodeId id;
  std::vector<std::string> peer_urls;
};

struct PromoteMember {
  NodeId id;
};

// Adds a member at its own request, and removes its predecessor in the same change. The predecessor
// is the member that has the same name or peer URLs, typically the same node before it lost its
// disk. Like AddMember, this change adds a non-voting member.
struct JoinMember {
  NodeId id;  // A random ID that the node has never used with a log.
  std::string name;
  std::vector<std::string> peer_urls;
  bool non_voting = false;
  // The predecessor that the node expects, or NodeId() for none. If the expectation is wrong, the
  // change is rejected. A delayed request therefore cannot undo a later join.
  NodeId replaced_id = {};
};

using MemberChange = std::variant<AddMember, RemoveMember, UpdateMember, PromoteMember, JoinMember>;

// The reason why a membership change was rejected. services/api/wire/error_table.h maps each value
// to an etcd error. The numeric values are part of the peer protocol.
enum class MemberRejection : uint8_t {
  kNone = 0,
  kNotFound = 1,
  kPeerUrlExists = 2,
  kIsVoter = 3,           // The member to be promoted is already a voter.
  kNotReady = 4,          // The member is too far behind or has never connected.
  kTooManyNonVoting = 5,  // The limit on non-voting members or on cluster size was reached.
  kNotEnoughStarted = 6,  // The members that have started would not form a majority.
  kUnhealthy = 7,         // Too few members are connected for the change to be safe.
  kPredecessorAlive = 8,  // The member that a JoinMember would replace may still be running.
  kNotInSync = 9,         // A voter that must remain is unreachable or lagging.
  kVerifying = 10,        // The voters' stores are still being verified.
  kNotVerified = 11,      // The store of a voter that must remain could not be verified.
};

struct MemberOutcome {
  group::Failure failure = group::Failure::kNone;
  MemberRejection rejection = MemberRejection::kNone;  // Valid if `failure` is kNone.

  // Valid only if the change succeeded.
  NodeId added_id;
  std::vector<Member> members;  // Membership after the change.

  std::string detail{};  // If not empty, replaces the message of kNotVerified.
};

using MemberChangeCallback = std::function<void(MemberOutcome)>;

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_INTERFACE_MEMBER_CHANGE_H_
