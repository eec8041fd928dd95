// Determines the shard map of a pool from the reports of the nodes.
//
// Invariants:
// 1. The version of the map never decreases while the pool serves the same cluster. The map
//    therefore outlives an outage of the root.
// 2. The root's pool accepts only a map that names its cluster as the root. A cluster that replaces
//    the root starts without a map, even if the old shards are still running.
//
// Deterministic and not thread-safe.
#ifndef SYNOD_BALANCER_CONTROL_CORE_SHARD_TRACKER_H_
#define SYNOD_BALANCER_CONTROL_CORE_SHARD_TRACKER_H_

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "balancer/control/core/observed.h"
#include "balancer/view/view.h"
#include "common/etcd/shard_map.h"

namespace synod::balancer {

// Returns the sorted host:port addresses that the members of `shard` advertise. The endpoints that
// were given to AddShard may be outdated, so they are included only on request.
std::vector<std::string> AddressesOf(const shardpb::Shard& shard, bool with_endpoints);

class ShardTracker {
 public:
  // How long a new pool may take to connect and log in before that counts as a failure.
  static constexpr absl::Duration kStartTimeout = absl::Seconds(3);

  // `shard` is empty for the root's pool.
  explicit ShardTracker(std::string shard) : shard_(std::move(shard)) {}

  // The root's seeds may include members of other shards, which know where the root is. Returns the
  // root to select on their evidence, or nil. `current` is the selected cluster, or nil. Until such
  // a root has responded, a restored cluster among the seeds takes precedence as its successor.
  ClusterUuid FindRoot(const ObservedBackends& observed, ClusterUuid current);
  bool is_root_unconfirmed(ClusterUuid root) const { return root == unconfirmed_root_; }
  // Returns `seeds` without the members of other shards. If no remaining seed has responded, the
  // root's addresses from the map take their place. `seeds` must be sorted.
  std::vector<std::string> RootSeeds(const ObservedBackends& observed,
                                     std::vector<std::string> seeds) const;

  // Sets the fields of `view` that describe shards, except for View::shards, which is an input.
  // `can_log_in` is true if the balancer has a user and a password.
  void Update(const ObservedBackends& observed, bool can_log_in, MonotonicTime now, View& view);

 private:
  // Adopts `map`, which may be null, unless that would violate an invariant.
  void Merge(const std::shared_ptr<const shardpb::ShardMap>& map);
  // Sets View::lacks_credentials and View::shard_map_error if all nodes restrict their views.
  void CheckCredentials(const ObservedBackends& observed, bool can_log_in, MonotonicTime now,
                        View& view);

  const std::string shard_;
  ClusterUuid unconfirmed_root_;  // A result of FindRoot() that has not responded yet.
  std::string cluster_uuid_;
  std::shared_ptr<const shardpb::ShardMap> map_;
  std::optional<MonotonicTime> start_deadline_;
  std::optional<MonotonicTime> restricted_since_;  // Unset unless all views are restricted.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CORE_SHARD_TRACKER_H_
