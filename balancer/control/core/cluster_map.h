// Determines the cluster's identity, member list and leader from the reports of the individual
// nodes. Each report is called a view (NodeView). A view is "restricted" if it omits the member
// list, for example because the balancer lacks permission to list the members.
//
// Invariants:
// 1. All merged views have the same cluster UUID. When the balancer switches clusters, all
//    state from the previous cluster is discarded.
// 2. The configuration version never decreases, and an empty member list is never applied.
// 3. The leader's ballot never decreases. The highest ballot reported by any node wins, so a
//    partitioned node cannot reinstate an old leader.
//
// The seeds are the addresses given by --backends. They determine which cluster is selected:
// - If a majority of the seeds report the same UUID, that UUID is selected and pinned.
// - Without a majority, a UUID is selected only after every seed has responded or failed, and never
//   if there are three or more seeds and a node has founded its cluster alone and empty.
// - Once the seeds have reported two different UUIDs, selection requires a majority or Adopt().
// - A pinned UUID changes only on Adopt(), or if the nodes at a majority of the members' addresses
//   report a successor (see IsSuccessor()).
// - A cluster that was bootstrapped after the selected one never replaces it without Adopt().
//
// Not thread-safe.
#ifndef SYNOD_BALANCER_CONTROL_CORE_CLUSTER_MAP_H_
#define SYNOD_BALANCER_CONTROL_CORE_CLUSTER_MAP_H_

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "balancer/control/core/observed.h"
#include "common/base/cluster_uuid.h"

namespace synod::balancer {

// Returns true if an operator has restored or recovered `other` after `current` was created. Any
// other new cluster may be the result of lost disks, and has neither the data nor the users.
bool IsSuccessor(ClusterUuid other, ClusterUuid current);

class ClusterMap {
 public:
  // Merges the latest observations. Cheap enough to call on every change.
  void Update(const ObservedBackends& observed, const std::vector<std::string>& seeds);

  // Pins `uuid`, which must not be nil.
  void Adopt(ClusterUuid uuid);
  // Like Adopt(), but no successor ever replaces the cluster.
  void AdoptPermanently(ClusterUuid uuid);

  // Returns nil if no cluster is selected.
  ClusterUuid uuid() const { return uuid_; }
  // Returns true if no cluster is selected because the seeds report different clusters.
  bool seeds_disagree() const { return selection_ == Selection::kSeedsDisagree; }
  // Returns 0 if no cluster is selected.
  uint64_t cluster_id() const { return cluster_id_; }
  bool IsFromCluster(const NodeView& view) const { return uuid_ && view.cluster_uuid == uuid_; }

  // Returns true if `view` was sent by the given member of this cluster. Member IDs are not unique
  // across clusters.
  bool IsFromMember(const NodeView& view, uint64_t member_id) const {
    return IsFromCluster(view) && view.member_id == member_id;
  }

  // Returns the member list, which is empty until a node has reported it. If the nodes send only
  // restricted views, the list is inferred. It then consists of the previously known members, the
  // nodes that have responded, and a placeholder with ID 0 for each unidentified member.
  const std::vector<Member>& members() const { return members_; }

  // Returns 0 if no leader is known.
  uint64_t leader_id() const { return leader_id_; }
  LeaderBallot leader_ballot() const { return leader_ballot_; }

 private:
  enum class Selection { kUnpinned, kSeedsDisagree, kPinned, kPermanent };

  void SelectFromSeeds(const ObservedBackends& observed, const std::vector<std::string>& seeds);
  // Returns the successor reported by the nodes at a majority of the members' addresses, or nil.
  ClusterUuid FindSuccessorCluster(const ObservedBackends& observed) const;
  // Returns the backend at `member`'s address if that backend belongs to a different cluster.
  // Otherwise, returns null.
  const ObservedBackends::value_type* FindReplacementBackend(
      const Member& member, const ObservedBackends& observed) const;
  void MergeView(const NodeView& view);
  // Updates members_ from any restricted views that report a newer configuration than the last
  // complete member list.
  void InferMembers(const ObservedBackends& observed);

  Selection selection_ = Selection::kUnpinned;
  ClusterUuid uuid_;
  ClusterUuid unpinned_uuid_;  // The first selection without a majority. Outlasts a disagreement.
  uint64_t cluster_id_ = 0;
  std::vector<Member> members_;
  // Address at which each member last responded, keyed by member ID. This may be a seed address
  // that the member does not advertise.
  std::map<uint64_t, std::string> last_addresses_;
  uint64_t configuration_version_ = 0;
  uint64_t max_restricted_version_ = 0;  // Highest version seen in a restricted view.
  uint64_t leader_id_ = 0;
  LeaderBallot leader_ballot_;
};

// Returns the address to use for `member`, or nullopt if none is known. An address with a working
// connection is preferred. If there is a tie, a seed is preferred to an advertised address, because
// the operator configured the seeds.
std::optional<std::string> SelectMemberAddress(const ClusterMap& cluster, const Member& member,
                                               const ObservedBackends& observed,
                                               const std::vector<std::string>& seeds);

// Returns all seeds, plus the address of every member that is not connected through a seed. Seeds
// are always monitored so that the cluster can be rediscovered if the member list becomes stale.
std::set<std::string> AddressesToMonitor(const ClusterMap& cluster,
                                         const ObservedBackends& observed,
                                         const std::vector<std::string>& seeds);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CORE_CLUSTER_MAP_H_
