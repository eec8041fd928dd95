// Test data describing a healthy cluster (n1, n2, n3) as observed by the balancer.
#ifndef SYNOD_TESTS_UNIT_BALANCER_CONTROL_OBSERVED_FOR_TESTS_H_
#define SYNOD_TESTS_UNIT_BALANCER_CONTROL_OBSERVED_FOR_TESTS_H_

#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "balancer/control/core/observed.h"
#include "common/base/monotonic_time.h"

namespace synod::balancer {

inline constexpr MonotonicTime kNow = MonotonicTime::FromOrigin(absl::Hours(5));
inline constexpr uint64_t kClusterId = 0xc1;
inline constexpr ClusterUuid kUuid(0xc1, 1);
inline constexpr ClusterUuid kOtherUuid(0xbad, 1);

// Returns the advertised address of member `id`, "10.0.0.<id>:2379".
inline std::string AddressOfNode(uint64_t id) {
  return absl::StrCat("10.0.0.", id, ":2379");
}

inline Member MakeMember(uint64_t id) {
  Member member;
  member.id = id;
  member.name = absl::StrCat("n", id);
  member.client_addresses = {AddressOfNode(id)};
  return member;
}

// Returns the view that member `id` reports. The cluster has three members, and n2 is the leader
// with ballot round 7.
inline NodeView MakeNodeView(uint64_t id) {
  NodeView view;
  view.cluster_id = kClusterId;
  view.cluster_uuid = kUuid;
  view.member_id = id;
  view.name = absl::StrCat("n", id);
  view.members = {MakeMember(1), MakeMember(2), MakeMember(3)};
  view.configuration_version = 1;
  view.leader_id = 2;
  view.leader_ballot = {7, 2};
  view.applied_slot = 100;
  view.quorum_contact_age = absl::Milliseconds(10);
  return view;
}

inline ObservedBackend ReachableBackend(NodeView view) {
  ObservedBackend observed;
  observed.connected = true;
  observed.health = Health::kServing;
  observed.view = std::move(view);
  observed.view_receive_time = kNow;
  return observed;
}

inline ObservedBackend UnreachableBackend() {
  ObservedBackend observed;
  observed.error = "cannot be reached: Connection refused";
  observed.unreachable = true;
  return observed;
}

inline std::vector<std::string> ThreeSeeds() {  // Seeds are the initially configured addresses.
  return {AddressOfNode(1), AddressOfNode(2), AddressOfNode(3)};
}

inline ObservedBackends ThreeNodes() {
  ObservedBackends observed;
  for (uint64_t id = 1; id <= 3; ++id)
    observed[AddressOfNode(id)] = ReachableBackend(MakeNodeView(id));
  return observed;
}

}  // namespace synod::balancer

#endif  // SYNOD_TESTS_UNIT_BALANCER_CONTROL_OBSERVED_FOR_TESTS_H_
