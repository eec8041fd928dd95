#include "balancer/control/core/cluster_map.h"

#include <algorithm>

#include "absl/algorithm/container.h"

namespace synod::balancer {
namespace {

const ObservedBackend* FindObservedBackend(const ObservedBackends& observed,
                                           const std::string& address) {
  const auto found = observed.find(address);
  return found == observed.end() ? nullptr : &found->second;
}

bool IsFromMember(const ClusterMap& cluster, const ObservedBackend* observed, uint64_t member_id) {
  return observed != nullptr && observed->view && cluster.IsFromMember(*observed->view, member_id);
}

bool HasVoter(const std::vector<Member>& members) {
  return std::any_of(members.begin(), members.end(), [](const Member& m) { return !m.non_voting; });
}

// The configuration version of a node that has founded a cluster alone. A cluster that has shrunk
// from three members to one has a higher version, because each change takes a slot.
constexpr uint64_t kFounderConfigurationVersion = 3;

// A node that has founded a cluster alone does so again if it loses its data directory.
bool MayBeWipedFounder(const NodeView& view) {
  return view.members.size() == 1 && view.configuration_version <= kFounderConfigurationVersion &&
         !view.cluster_uuid.is_restored();
}

// Adds the node that sent `view` to `members`, or updates its entry. `view` must be a restricted
// view, which has no member list (see NodeView::Restriction in observed.h). Also removes any other
// member at `address`, as well as all placeholders. A placeholder is an entry with ID 0 that stands
// for an unidentified member.
void UpsertMember(const NodeView& view, const std::string& address, std::vector<Member>& members) {
  std::erase_if(members, [&](const Member& member) {
    return member.id == 0 || (member.id != view.member_id &&
                              std::ranges::count(member.client_addresses, address) > 0);
  });
  auto member = std::ranges::find(members, view.member_id, &Member::id);
  if (member == members.end()) member = members.emplace(members.end());
  member->id = view.member_id;
  member->name = view.name;
  member->non_voting = view.restriction->non_voting;
  if (member->client_addresses.empty()) member->client_addresses = {address};
}

}  // namespace

bool IsSuccessor(ClusterUuid other, ClusterUuid current) {
  return other.is_restored() && other.generated_at() >= current.generated_at();
}

void ClusterMap::Update(const ObservedBackends& observed, const std::vector<std::string>& seeds) {
  if (selection_ == Selection::kPinned) {
    if (const ClusterUuid successor = FindSuccessorCluster(observed)) Adopt(successor);
  } else if (selection_ != Selection::kPermanent) {
    SelectFromSeeds(observed, seeds);
  }
  for (const auto& [address, backend] : observed) {
    if (!backend.connected || !backend.view || !IsFromCluster(*backend.view)) continue;
    MergeView(*backend.view);
    last_addresses_[backend.view->member_id] = address;
  }
  InferMembers(observed);
  std::erase_if(last_addresses_, [this](const auto& entry) {
    return std::none_of(members_.begin(), members_.end(),
                        [&](const Member& member) { return member.id == entry.first; });
  });
}

void ClusterMap::Adopt(ClusterUuid uuid) {
  if (uuid != uuid_) *this = ClusterMap();
  uuid_ = uuid;
  selection_ = Selection::kPinned;
}

void ClusterMap::AdoptPermanently(ClusterUuid uuid) {
  Adopt(uuid);
  selection_ = Selection::kPermanent;
}

void ClusterMap::SelectFromSeeds(const ObservedBackends& observed,
                                 const std::vector<std::string>& seeds) {
  std::map<ClusterUuid, size_t> seed_counts;
  if (uuid_) seed_counts[uuid_] = 0;  // Include the current UUID even if no seed still reports it.
  bool needs_other_seeds = false;
  for (const std::string& seed : seeds) {
    const ObservedBackend* backend = FindObservedBackend(observed, seed);
    if (backend == nullptr) {
      needs_other_seeds = true;
    } else if (!backend->view) {
      needs_other_seeds |= backend->error.empty() && backend->has_cluster_service;
    } else if (backend->view->cluster_uuid) {
      ++seed_counts[backend->view->cluster_uuid];
      // The silent seeds may be the real cluster. Two seeds can be the addresses of one node.
      needs_other_seeds |= seeds.size() > 2 && MayBeWipedFounder(*backend->view);
    }
  }
  for (const auto& [uuid, count] : seed_counts) {
    if (count <= seeds.size() / 2) continue;
    const bool is_newly_bootstrapped = unpinned_uuid_ && !uuid.is_restored() &&
                                       uuid.generated_at() > unpinned_uuid_.generated_at();
    if (!is_newly_bootstrapped) return Adopt(uuid);
    // If no seed remains in the earlier cluster, wait for its return or for a successor. It
    // stays unpinned, because a pinned cluster whose members are unknown can have no successor.
    const auto earlier = seed_counts.find(unpinned_uuid_);
    if (earlier == seed_counts.end() || earlier->second == 0) {
      uuid_ = unpinned_uuid_;
      selection_ = Selection::kUnpinned;
      return;
    }
  }
  if (seed_counts.size() > 1) {
    const ClusterUuid unpinned_uuid = unpinned_uuid_;
    *this = ClusterMap();
    unpinned_uuid_ = unpinned_uuid;
    selection_ = Selection::kSeedsDisagree;
  } else if (seed_counts.size() == 1 && !needs_other_seeds && !seeds_disagree()) {
    unpinned_uuid_ = uuid_ = seed_counts.begin()->first;
  }
}

ClusterUuid ClusterMap::FindSuccessorCluster(const ObservedBackends& observed) const {
  // Count distinct addresses rather than members, because several members may advertise the same
  // address.
  std::map<ClusterUuid, std::set<std::string>> addresses;
  for (const Member& member : members_) {
    const auto* replacement = FindReplacementBackend(member, observed);
    if (replacement == nullptr) continue;
    const ClusterUuid uuid = replacement->second.view->cluster_uuid;
    if (!IsSuccessor(uuid, uuid_)) continue;
    addresses[uuid].insert(replacement->first);
    if (addresses[uuid].size() > members_.size() / 2) return uuid;
  }
  return {};
}

const ObservedBackends::value_type* ClusterMap::FindReplacementBackend(
    const Member& member, const ObservedBackends& observed) const {
  const auto last_address = last_addresses_.find(member.id);
  const ObservedBackends::value_type* replacement = nullptr;
  for (const auto& entry : observed) {
    const auto& [address, backend] = entry;
    if (!backend.connected || !backend.view) continue;
    if (IsFromMember(*backend.view, member.id)) return nullptr;
    const bool is_member_address =
        (last_address != last_addresses_.end() && last_address->second == address) ||
        absl::c_linear_search(member.client_addresses, address);
    if (is_member_address && backend.view->cluster_uuid && !IsFromCluster(*backend.view))
      replacement = &entry;
  }
  return replacement;
}

void ClusterMap::MergeView(const NodeView& view) {
  cluster_id_ = view.cluster_id;
  if (HasVoter(view.members) && view.configuration_version >= configuration_version_) {
    std::vector<Member> members = view.members;
    if (view.configuration_version == configuration_version_) {
      // A lagging node may not know the other members' names and addresses yet, so keep the values
      // that are already known.
      for (Member& member : members) {
        const auto known_member = std::find_if(members_.begin(), members_.end(),
                                               [&](const Member& m) { return m.id == member.id; });
        if (known_member == members_.end()) continue;
        if (member.client_addresses.empty())
          member.client_addresses = known_member->client_addresses;
        if (member.name.empty()) member.name = known_member->name;
      }
    }
    configuration_version_ = view.configuration_version;
    members_ = std::move(members);
  }
  if (view.leader_id != 0 && view.leader_ballot > leader_ballot_) {
    leader_ballot_ = view.leader_ballot;
    leader_id_ = view.leader_id;
  }
}

void ClusterMap::InferMembers(const ObservedBackends& observed) {
  const NodeView* newest_view = nullptr;
  const size_t previous_member_count = members_.size();  // Includes placeholders.
  std::set<uint64_t> responding_ids;
  for (const auto& [address, backend] : observed) {
    if (!backend.connected || !backend.view || !IsFromCluster(*backend.view)) continue;
    const NodeView& view = *backend.view;
    responding_ids.insert(view.member_id);
    if (!view.restriction || view.configuration_version <= configuration_version_) continue;
    UpsertMember(view, address, members_);
    if (newest_view == nullptr || view.configuration_version > newest_view->configuration_version) {
      newest_view = &view;
    }
  }
  if (newest_view == nullptr) return;
  // A member that is replaying its log reports old configurations. Do not let an old configuration
  // shrink the member list.
  if (newest_view->configuration_version < max_restricted_version_) {
    members_.resize(std::max(members_.size(), previous_member_count));
    return;
  }
  max_restricted_version_ = newest_view->configuration_version;
  // A removed member shuts down and cannot report its removal. Once `member_count` members have
  // responded, any other member in the list must have been removed.
  const size_t member_count = newest_view->restriction->member_count;
  if (responding_ids.size() >= member_count) {
    std::erase_if(members_,
                  [&](const Member& member) { return !responding_ids.contains(member.id); });
  }
  // Add a placeholder without an ID for each unknown member, so that the quorum has the right size.
  if (members_.size() < member_count) members_.resize(member_count);
}

std::optional<std::string> SelectMemberAddress(const ClusterMap& cluster, const Member& member,
                                               const ObservedBackends& observed,
                                               const std::vector<std::string>& seeds) {
  std::vector<std::string> candidates;
  for (const std::string& seed : seeds) {
    if (IsFromMember(cluster, FindObservedBackend(observed, seed), member.id))
      candidates.push_back(seed);
  }
  candidates.insert(candidates.end(), member.client_addresses.begin(),
                    member.client_addresses.end());
  for (const std::string& address : candidates) {
    const ObservedBackend* backend = FindObservedBackend(observed, address);
    if (backend != nullptr && backend->connected && IsFromMember(cluster, backend, member.id))
      return address;
  }
  if (candidates.empty()) return std::nullopt;
  return candidates.front();
}

std::set<std::string> AddressesToMonitor(const ClusterMap& cluster,
                                         const ObservedBackends& observed,
                                         const std::vector<std::string>& seeds) {
  std::set<std::string> addresses(seeds.begin(), seeds.end());
  for (const Member& member : cluster.members()) {
    const bool connected_via_seed =
        std::any_of(seeds.begin(), seeds.end(), [&](const std::string& seed) {
          const ObservedBackend* backend = FindObservedBackend(observed, seed);
          return IsFromMember(cluster, backend, member.id) && backend->connected;
        });
    if (!connected_via_seed && !member.client_addresses.empty()) {
      addresses.insert(member.client_addresses.front());
    }
  }
  return addresses;
}

}  // namespace synod::balancer
