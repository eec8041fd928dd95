#include "balancer/control/core/shard_tracker.h"

#include <algorithm>
#include <set>
#include <utility>

#include "absl/strings/str_cat.h"
#include "balancer/control/core/cluster_map.h"
#include "common/net/url.h"

namespace synod::balancer {
namespace {

bool IsOutsideRoot(const NodeView& view) {
  return !view.shard_name.empty() && view.shard_name != etcd::kRootShard;
}

ClusterUuid RootUuidOf(const shardpb::ShardMap* map) {
  if (map == nullptr || map->shards().empty()) return {};
  return ClusterUuid::Parse(map->shards(0).uuid()).value_or(ClusterUuid());
}

bool IsListedOutsideRoot(const shardpb::ShardMap& map, const std::string& address) {
  return std::any_of(map.shards().begin() + 1, map.shards().end(), [&](const auto& shard) {
    return std::ranges::count(AddressesOf(shard, /*with_endpoints=*/true), address) > 0;
  });
}

}  // namespace

std::vector<std::string> AddressesOf(const shardpb::Shard& shard, bool with_endpoints) {
  std::set<std::string> addresses;
  const auto add = [&addresses](const auto& urls) {
    for (const std::string& text : urls) {
      if (const auto url = ParseUrl(text); url.ok()) addresses.insert(url->address.ToString());
    }
  };
  add(shard.client_urls());
  if (with_endpoints || addresses.empty()) add(shard.endpoints());
  return {addresses.begin(), addresses.end()};
}

// The members of other shards are trusted only if no other node can be reached, because their map
// may name a root that has since been replaced by a new cluster.
ClusterUuid ShardTracker::FindRoot(const ObservedBackends& observed, ClusterUuid current) {
  if (!shard_.empty()) return {};
  if (unconfirmed_root_ && unconfirmed_root_ == current) {
    ClusterUuid other;
    for (const auto& [address, backend] : observed) {
      if (!backend.connected || !backend.view || IsOutsideRoot(*backend.view)) continue;
      if (backend.view->cluster_uuid == current) unconfirmed_root_ = {};
      if (IsSuccessor(backend.view->cluster_uuid, current)) other = backend.view->cluster_uuid;
    }
    if (unconfirmed_root_ && other) return other;
  }
  ClusterUuid root;
  for (const auto& [address, backend] : observed) {
    if (!backend.view) {
      if (backend.error.empty() && backend.has_cluster_service) return {};  // Still connecting.
    } else if (!IsOutsideRoot(*backend.view)) {
      if (backend.connected) return {};
    } else if (backend.shard_map != nullptr &&
               (!current || current == backend.view->cluster_uuid)) {
      root = RootUuidOf(backend.shard_map.get());
    }
  }
  if (root) unconfirmed_root_ = root;
  return root;
}

std::vector<std::string> ShardTracker::RootSeeds(const ObservedBackends& observed,
                                                 std::vector<std::string> seeds) const {
  if (!shard_.empty()) return seeds;
  const size_t removed = std::erase_if(seeds, [&](const std::string& seed) {
    const auto found = observed.find(seed);
    if (found != observed.end() && found->second.view) return IsOutsideRoot(*found->second.view);
    return map_ != nullptr && IsListedOutsideRoot(*map_, seed);
  });
  const bool reaches_root = std::ranges::any_of(seeds, [&](const std::string& seed) {
    return observed.contains(seed) && observed.at(seed).view;
  });
  if (removed == 0 || reaches_root || map_ == nullptr) return seeds;
  std::vector<std::string> result;
  std::ranges::set_union(seeds, AddressesOf(map_->shards(0), /*with_endpoints=*/false),
                         std::back_inserter(result));
  return result;
}

void ShardTracker::Merge(const std::shared_ptr<const shardpb::ShardMap>& map) {
  if (map == nullptr || (map_ != nullptr && map->version() <= map_->version())) return;
  const ClusterUuid root = RootUuidOf(map.get());
  if (root && (!shard_.empty() || root.ToString() == cluster_uuid_)) map_ = map;
}

void ShardTracker::Update(const ObservedBackends& observed, bool can_log_in, MonotonicTime now,
                          View& view) {
  if (cluster_uuid_ != view.cluster_uuid) map_ = nullptr;
  cluster_uuid_ = view.cluster_uuid;
  for (const auto& [address, backend] : observed) {
    if (shard_.empty() || (backend.view && backend.view->cluster_uuid.ToString() == cluster_uuid_))
      Merge(backend.shard_map);
  }
  for (const auto& shard : view.shards) Merge(shard->shard_map);
  if (map_ != nullptr && etcd::HasShards(*map_)) view.shard_map = map_;

  if (!shard_.empty()) {
    if (!start_deadline_) start_deadline_ = now + kStartTimeout;
    // Once the shard has been ready, a failure is no longer excused as part of the start.
    if (view.ReadyVoterCount() > 0) start_deadline_ = now;
    view.shard = shard_;
    view.is_starting = now < *start_deadline_;
    return;
  }
  CheckCredentials(observed, can_log_in, now, view);
  const Backend* const leader = view.ConfirmedLeader();
  const auto found = leader == nullptr ? observed.end() : observed.find(leader->address);
  if (found != observed.end() && found->second.connected && found->second.view)
    view.shard_report = found->second.view->shard_report;
}

void ShardTracker::CheckCredentials(const ObservedBackends& observed, bool can_log_in,
                                    MonotonicTime now, View& view) {
  const NodeView* restricted = nullptr;
  bool can_read_map = false;
  for (const auto& [address, backend] : observed) {
    if (!backend.connected || !backend.view) continue;
    const NodeView& node = *backend.view;
    can_read_map |= !node.restriction;
    if (!node.restriction || node.restriction->starting) continue;
    if (restricted == nullptr || !node.shard_name.empty()) restricted = &node;
  }
  if (can_read_map || restricted == nullptr) return restricted_since_.reset();
  if (!restricted_since_) restricted_since_ = now;
  view.lacks_credentials = !can_log_in || now - *restricted_since_ >= kStartTimeout;
  if (!view.lacks_credentials || restricted->shard_name.empty()) return;
  view.shard_map_error =
      absl::StrCat("the balancer has no valid credentials to read the shard map from shard ",
                   restricted->shard_name, " (see --backend-user)");
}

}  // namespace synod::balancer
