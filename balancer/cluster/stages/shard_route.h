// Chooses the shard for each attempt of one call, from the balancer's map and the redirects that
// the call has received. The source with the highest map version wins. ShardStage decides
// whether a write may leave its shard.
//
// Deterministic and not thread-safe. The proxy and the simulator both run this code.
#ifndef SYNOD_BALANCER_CLUSTER_STAGES_SHARD_ROUTE_H_
#define SYNOD_BALANCER_CLUSTER_STAGES_SHARD_ROUTE_H_

#include <cstdint>
#include <optional>
#include <utility>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "balancer/cluster/stages/shard_key.h"
#include "common/base/backoff.h"
#include "common/base/monotonic_time.h"
#include "common/etcd/shard_map.h"

namespace synod::balancer {

class ShardRoute {
 public:
  // A move is not a failure, so even a call that must not wait for a leader waits this long.
  static constexpr absl::Duration kMinWaitLimit = absl::Seconds(15);

  // Without a key, the call changes shards only if it is redirected.
  explicit ShardRoute(std::optional<ShardKey> key = std::nullopt) : key_(std::move(key)) {}
  // Sends the call to the named shard.
  explicit ShardRoute(absl::string_view shard) : redirect_{.shard = std::string(shard)} {}

  // Returns the shard for the next attempt of a call that is in shard `current`. `map` may be null.
  absl::string_view Target(const shardpb::ShardMap* map, absl::string_view current) const;

  // Records a redirect. A new map version restarts the limits on redirects and waiting.
  void OnRedirect(const etcd::ShardRedirect& redirect);
  // Returns true if the call has been redirected so often that it must wait between attempts.
  bool is_looping() const;

  // Returns the delay before the next attempt, or nullopt if the call has waited for both
  // `max_wait` and kMinWaitLimit.
  std::optional<absl::Duration> NextWait(MonotonicTime now, absl::Duration max_wait);
  // Restarts the count of redirects, the backoff and the time limit of NextWait().
  void ResetLimits();
  // Restarts the backoff, because a new owner learns of the move only shortly after the balancer.
  void OnShardChanged() { backoff_.Reset(); }

  // Returns the highest ShardRedirect::revision, or 0.
  int64_t resume_revision() const { return redirect_.revision; }

  // Keeps the call in its current shard until the next redirect.
  void Stay();

 private:
  std::optional<ShardKey> key_;
  etcd::ShardRedirect redirect_;
  int redirect_count_ = 0;
  // Most freezes are short, but each attempt of a write costs the shard a log entry.
  Backoff backoff_{absl::Milliseconds(10), absl::Milliseconds(500)};
  std::optional<MonotonicTime> wait_start_time_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_STAGES_SHARD_ROUTE_H_
