// What the nodes' views add up to: which cluster this is, who its members are, who leads it.
//
// Invariants:
// 1. Only the views of one cluster, identified by its UUID, are used. When the cluster changes,
//    everything that was learned about the previous one is discarded.
// 2. The members' configuration version never goes back, and an empty list is never applied.
// 3. The leader's ballot never goes back: the claim with the highest ballot seen wins, from any
//    node, so that one that was cut off cannot bring an old leader back.
//
// The cluster is selected as follows:
// - A UUID that a majority of the seeds report is pinned.
// - Until then, a UUID is served if every seed has responded or failed and none has reported a
//   different one. Once seeds have reported two UUIDs, neither is served.
// - A pinned UUID is replaced only by Adopt(), or when the addresses of a majority of its members
//   report one other UUID, as they do after a restore.
//
// Thread-safety: one owner.
#ifndef SYNOD_BALANCER_CONTROL_CLUSTER_MAP_H_
#define SYNOD_BALANCER_CONTROL_CLUSTER_MAP_H_

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "balancer/control/observed.h"
#include "common/base/cluster_uuid.h"

namespace synod::balancer {

class ClusterMap {
 public:
  // Takes in what was observed; cheap, called whenever some of it changed.
  void Update(const ObservedBackends& observed, const std::vector<std::string>& seeds);

  // Pins `uuid`. Precondition: it is not nil.
  void Adopt(ClusterUuid uuid);

  // Nil while no cluster is served.
  ClusterUuid uuid() const { return uuid_; }
  // True if no cluster is served because the seeds report different ones.
  bool seeds_disagree() const { return selection_ == Selection::kSeedsDisagree; }
  // 0 while no cluster is served.
  uint64_t cluster_id() const { return cluster_id_; }
  bool IsFromCluster(const NodeView& view) const { return uuid_ && view.cluster_uuid == uuid_; }

  // True when `view` is that of this cluster's member; ids may repeat between clusters.
  bool IsFromMember(const NodeView& view, uint64_t member_id) const {
    return IsFromCluster(view) && view.member_id == member_id;
  }

  // Empty before a list was learned. While nodes send only restricted views, the list consists of
  // the members known from before, the nodes that have responded, and placeholders with ID 0.
  const std::vector<Member>& members() const { return members_; }

  // 0: none known.
  uint64_t leader_id() const { return leader_id_; }
  LeaderBallot leader_ballot() const { return leader_ballot_; }

 private:
  enum class Selection { kUnpinned, kSeedsDisagree, kPinned };

  void SelectFromSeeds(const ObservedBackends& observed, const std::vector<std::string>& seeds);
  // Returns the UUID that has replaced the pinned one at a majority of its members, or nil.
  ClusterUuid FindSuccessor(const ObservedBackends& observed) const;
  // Returns the address at which another cluster has replaced `member`, or null.
  const ObservedBackends::value_type* FindReplacement(const Member& member,
                                                      const ObservedBackends& observed) const;
  void MergeView(const NodeView& view);
  // Updates the members from the restricted views that are newer than the last full list.
  void InferMembers(const ObservedBackends& observed);

  Selection selection_ = Selection::kUnpinned;
  ClusterUuid uuid_;
  uint64_t cluster_id_ = 0;
  std::vector<Member> members_;
  // Where each member last responded, by ID. A seed need not be an address that it advertises.
  std::map<uint64_t, std::string> last_addresses_;
  uint64_t configuration_version_ = 0;
  uint64_t inferred_version_ = 0;  // the highest configuration version in a restricted view
  uint64_t leader_id_ = 0;
  LeaderBallot leader_ballot_;
};

// Where a member is reached: a seed that speaks for it, since the operator vouches for seeds, or
// else the address it advertises; of two, one that is connected. nullopt when it has told none.
std::optional<std::string> AddressOf(const ClusterMap& cluster, const Member& member,
                                     const ObservedBackends& observed,
                                     const std::vector<std::string>& seeds);

// The seeds always, so that a map gone stale can be learned anew, and every member that no
// connected seed speaks for.
std::set<std::string> AddressesToMonitor(const ClusterMap& cluster,
                                         const ObservedBackends& observed,
                                         const std::vector<std::string>& seeds);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CLUSTER_MAP_H_
