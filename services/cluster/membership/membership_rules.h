// Defines the member attributes that are stored in a configuration, and the rules for membership
// changes. The rules match etcd (server/etcdserver/server.go, api/membership/cluster.go) with
// --strict-reconfig-check always enabled.
//
// Unlike in etcd, a new member starts as non-voting and is promoted automatically once it has
// caught up, so that adding a member never causes a loss of quorum (AddMember, MemberAttributes).
// The quorum checks adopted from etcd count such a member as a voter even before its promotion.
//
// Thread safety: all functions are pure.
#ifndef SYNOD_SERVICES_CLUSTER_MEMBERSHIP_MEMBERSHIP_RULES_H_
#define SYNOD_SERVICES_CLUSTER_MEMBERSHIP_MEMBERSHIP_RULES_H_

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "common/base/ids.h"
#include "common/net/url.h"
#include "services/cluster/interface/member_change.h"
#include "services/cluster/membership/identity.h"
#include "services/paxos/configuration.h"

namespace synod::cluster {

// The contents of ConfigMember::attributes. Client URLs and the names of non-voting members are
// exchanged in the peer handshake instead.
struct MemberAttributes {
  std::string name;                    // Empty until the member is a voter.
  std::vector<std::string> peer_urls;  // Sorted and nonempty.
  bool auto_promote = false;           // Promote the member once it has caught up.

  std::string Encode() const;
  // Returns DataLoss if `bytes` is not a valid encoding.
  static absl::StatusOr<MemberAttributes> Parse(absl::string_view bytes);
};

// Returns the first configuration of a new cluster, in which all members are voters.
paxos::Configuration InitialConfiguration(const Identity& identity);

// Returns the members as reported to clients, without the information from peer handshakes. A
// member whose attributes cannot be parsed is returned with empty attributes.
std::vector<Member> MembersOf(const paxos::Configuration& configuration);

// Parses peer URLs and omits those that are malformed.
std::vector<Url> ParsePeerUrls(const std::vector<std::string>& texts);

// Returns the latest peer URLs of every member of any configuration in `history`.
std::map<NodeId, std::vector<Url>> PeerUrlsOf(const paxos::ConfigurationHistory& history);

// Returns the member with exactly these peer URLs, in any order, or NodeId() if there is none.
NodeId FindByPeerUrls(const paxos::Configuration& configuration,
                      std::vector<std::string> peer_urls);

// Replication progress of a non-voting member, as seen by the leader.
struct NonVotingProgress {
  uint64_t incarnation = 0;  // Log incarnation, or 0 until the member has responded.
  Slot chosen_through;
};

// The leader's runtime view of the members, which is not part of the configuration.
struct ObservedMembers {
  NodeId self;                          // The leader.
  std::map<NodeId, std::string> names;  // Names received in peer handshakes.
  std::set<NodeId> connected;           // Excludes `self`.
  std::set<NodeId> stably_connected;    // Connected for at least etcd's HealthInterval.
  std::map<NodeId, NonVotingProgress> non_voting_progress;
  Slot chosen_through;
};

// Result of validating a membership change.
struct NextConfiguration {
  MemberRejection rejection = MemberRejection::kNone;
  std::optional<paxos::Configuration> configuration;  // Set unless the change was rejected.
  NodeId added_id;
};

// Validates `change` and computes the next configuration. The ID of a new member is derived from
// `random`. IDs are therefore not reused, and a removed member cannot rejoin with an old disk.
NextConfiguration ApplyChange(const paxos::Configuration& current, const MemberChange& change,
                              const ObservedMembers& observed, uint64_t random);

// Returns a member that is ready for automatic promotion, or NodeId() if there is none.
NodeId FindPromotableMember(const paxos::Configuration& current, const ObservedMembers& observed);

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_CLUSTER_MEMBERSHIP_MEMBERSHIP_RULES_H_
