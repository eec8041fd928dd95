#include "balancer/cluster/stages/shard_route.h"

#include <algorithm>

namespace synod::balancer {
namespace {

// A call may have to visit the root, the previous owner and the owner.
constexpr int kMaxImmediateRedirects = 3;

}  // namespace

absl::string_view ShardRoute::Target(const shardpb::ShardMap* map,
                                     absl::string_view current) const {
  if (key_ && map != nullptr && map->version() > redirect_.map_version) return ShardOf(*map, *key_);
  return redirect_.shard.empty() ? current : redirect_.shard;
}

void ShardRoute::OnRedirect(const etcd::ShardRedirect& redirect) {
  if (redirect.map_version > redirect_.map_version) ResetLimits();
  ++redirect_count_;
  redirect_.revision = std::max(redirect_.revision, redirect.revision);
  // A node whose map is stale would send the call back to the previous owner.
  if (redirect.map_version < redirect_.map_version) return;
  redirect_.map_version = redirect.map_version;
  redirect_.shard = redirect.shard;
}

bool ShardRoute::is_looping() const {
  return redirect_count_ > kMaxImmediateRedirects;
}

std::optional<absl::Duration> ShardRoute::NextWait(MonotonicTime now, absl::Duration max_wait) {
  if (!wait_start_time_) wait_start_time_ = now;
  if (now - *wait_start_time_ >= std::max(max_wait, kMinWaitLimit)) return std::nullopt;
  return backoff_.Next();
}

void ShardRoute::ResetLimits() {
  redirect_count_ = 0;
  backoff_.Reset();
  wait_start_time_.reset();
}

void ShardRoute::Stay() {
  key_.reset();
  redirect_.shard.clear();
}

}  // namespace synod::balancer
