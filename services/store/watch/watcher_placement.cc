#include "services/store/watch/watcher_placement.h"

#include <algorithm>
#include <vector>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "common/etcd/watch_redirect.h"

namespace synod::watch {
namespace {

// Returns a range whose owner differs from that of an adjacent segment, or null if there is none.
const shardpb::Range* FindBoundary(const std::vector<etcd::ShardSegment>& segments) {
  for (size_t i = 1; i < segments.size(); ++i) {
    const shardpb::Range* const left = segments[i - 1].range;
    const shardpb::Range* const right = segments[i].range;
    if (etcd::ShardFor(left) != etcd::ShardFor(right))
      return etcd::ShardFor(left) == etcd::kRootShard ? right : left;
  }
  return nullptr;
}

}  // namespace

WatcherPlacement PlaceWatcher(const shardpb::ShardState& state, absl::string_view lower,
                              absl::string_view upper, kv::Revision next_revision) {
  using enum WatcherPlacement::Kind;
  const auto reject = [&](WatcherPlacement::Kind kind, absl::string_view shard,
                          kv::Revision revision, const std::string& prefix = {}) {
    return WatcherPlacement{
        .kind = kind,
        .limit = {.max_revision = std::max<kv::Revision>(next_revision - 1, 0), .is_final = true},
        .redirect = {state.map().version(), std::string(shard), revision},
        .prefix = prefix};
  };
  const std::vector<etcd::ShardSegment> segments = etcd::SplitAtRanges(state.map(), lower, upper);
  const bool is_one_segment = segments.size() == 1;
  if (std::ranges::any_of(segments, [&](const etcd::ShardSegment& segment) {
        return etcd::ShardFor(segment.range, next_revision) != state.name();
      })) {
    if (const shardpb::Range* const range = FindBoundary(segments))
      return reject(kSpansShards, range->owner(), next_revision, range->prefix());
    // If the history is divided among shards, the owner reports it as compacted.
    const shardpb::Range* const first = segments.front().range;
    const absl::string_view shard = etcd::ShardFor(first, is_one_segment ? next_revision : 0);
    if (shard != state.name())
      return reject(kElsewhere, shard, next_revision, first ? first->prefix() : "");
  }

  RevisionLimit limit{.is_idle_above = is_one_segment};
  kv::Revision last_foreign_revision = 0;
  for (const etcd::ShardSegment& segment : segments) {
    const shardpb::Range* const range = segment.range;
    if (range == nullptr) {
      last_foreign_revision = std::max(last_foreign_revision, state.map().final_revision());
    } else if (range->phase() == shardpb::Range::DISCARDING) {
      return reject(kElsewhere, /*shard=*/"", next_revision, range->prefix());
    } else if (range->owner() == state.name()) {
      last_foreign_revision = std::max(last_foreign_revision, range->final_revision());
      if (range->phase() == shardpb::Range::FROZEN)
        limit.max_revision = std::min(limit.max_revision, state.frozen_revision());
    } else {
      limit.max_revision = std::min(limit.max_revision, range->final_revision());
      limit.is_final = true;
    }
  }
  if (next_revision > 0 && next_revision <= last_foreign_revision)
    return reject(kCompacted, state.name(), last_foreign_revision + 1);
  return {.limit = limit};
}

std::optional<kv::Revision> FindSafeStart(const shardpb::ShardMap& map,
                                          kv::Revision start_revision) {
  kv::Revision seen = start_revision - 1;  // The client expects every write that followed this one.
  for (const shardpb::RevisionSpan& span : map.unordered()) {
    if (span.first() <= seen && seen <= span.last()) seen = span.last() + 1;
  }
  return seen < start_revision ? std::nullopt : std::optional(seen + 1);
}

std::string CancelReasonFor(const WatcherPlacement& placement, bool follows_redirects) {
  const etcd::ShardRedirect& redirect = placement.redirect;
  if (placement.kind == WatcherPlacement::Kind::kSpansShards) {
    return absl::StrCat("synod: the watcher spans shards: the prefix \"",
                        absl::CHexEscape(placement.prefix), "\" is in shard ", redirect.shard,
                        " and other watched keys are not; watch them separately");
  }
  if (follows_redirects) return etcd::FormatWatchRedirect(redirect);
  if (redirect.shard.empty()) return "synod: the watched keys are being discarded; retry later";
  return absl::StrCat("synod: shard ", redirect.shard, " serves the watched keys",
                      redirect.revision > 0 ? absl::StrCat(" at revision ", redirect.revision) : "",
                      "; open a new watch stream through synod-balancer");
}

}  // namespace synod::watch
