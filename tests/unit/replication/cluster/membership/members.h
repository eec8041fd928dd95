// Helpers that build cluster members for tests. Member N has the peer URL http://hostN:2380.
#ifndef SYNOD_TESTS_UNIT_REPLICATION_CLUSTER_MEMBERSHIP_MEMBERS_H_
#define SYNOD_TESTS_UNIT_REPLICATION_CLUSTER_MEMBERSHIP_MEMBERS_H_

#include <cstdint>
#include <string>
#include <utility>

#include "services/replication/cluster/membership/member_attributes.h"

namespace synod::cluster {

inline std::string PeerUrlOf(uint64_t id) {
  return "http://host" + std::to_string(id) + ":2380";
}

inline paxos::ConfigMember Voter(uint64_t id, std::string name = "n") {
  return {NodeId(id), true, 0, MemberAttributes{std::move(name), {PeerUrlOf(id)}, false}.Encode()};
}

inline paxos::ConfigMember NonVotingMember(uint64_t id, bool auto_promote) {
  return {NodeId(id), false, 0, MemberAttributes{"", {PeerUrlOf(id)}, auto_promote}.Encode()};
}

}  // namespace synod::cluster

#endif  // SYNOD_TESTS_UNIT_REPLICATION_CLUSTER_MEMBERSHIP_MEMBERS_H_
