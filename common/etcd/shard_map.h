// Lookups in the shard map, and the redirects with which nodes steer a balancer. See
// docs/internals/sharding-protocol.md.
//
// Thread safety: pure functions. Returned pointers and views refer to the map.
#ifndef SYNOD_COMMON_ETCD_SHARD_MAP_H_
#define SYNOD_COMMON_ETCD_SHARD_MAP_H_

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "synod/sharding/v1/map.pb.h"

namespace synod {
namespace shardpb = sharding::v1;
}  // namespace synod

namespace synod::etcd {

inline constexpr char kRootShard[] = "root";
inline constexpr int kMaxShards = 16;  // Includes the root.
inline constexpr int kMaxShardRanges = 256;
inline constexpr size_t kMaxShardPrefixBytes = 1024;

// Returns false if the map describes an ordinary cluster, as it does after the last shard is
// removed.
inline bool HasShards(const shardpb::ShardMap& map) {
  return map.shards_size() > 1 || map.ranges_size() > 0;
}

// Returns the highest revision that the shards may have used out of order, or 0.
inline int64_t LastUnorderedRevision(const shardpb::ShardMap& map) {
  return map.unordered().empty() ? 0 : map.unordered().rbegin()->last();
}

// These functions return null if there is no match.
const shardpb::Shard* FindShard(const shardpb::ShardMap& map, absl::string_view name);
const shardpb::Range* FindRange(const shardpb::ShardMap& map, absl::string_view key);
const shardpb::Range* FindMovingRange(const shardpb::ShardMap& map);  // COPYING or FROZEN.

// Returns the URLs at which `shard` may be reached, without duplicates.
std::vector<std::string> UrlsOf(const shardpb::Shard& shard);

// Returns the first key after all keys with `prefix`, or an empty string if there is none.
std::string PrefixEnd(absl::string_view prefix);

// Returns the shard that serves `range` at `revision`. A null `range` stands for the unassigned
// keys. A `revision` of 0 or less selects writes and current reads.
absl::string_view ShardFor(const shardpb::Range* range, int64_t revision = 0);

// Adjacent keys that are all in one range, or all unassigned.
struct ShardSegment {
  std::string lower;
  std::string upper;            // Exclusive. Empty means no bound.
  const shardpb::Range* range;  // Null for unassigned keys.
};
// Splits [lower, upper) at the boundaries of the ranges. An empty `upper` means no bound. Returns
// the segments in key order, or nothing if the interval is empty.
std::vector<ShardSegment> SplitAtRanges(const shardpb::ShardMap& map, absl::string_view lower,
                                        absl::string_view upper);

// Returns the cause of a stop as a clause, such as "its data has been rolled back".
absl::string_view DescribeStopReason(shardpb::Stop::Reason reason);
// Returns the DataLoss error with which the stopped `shard` rejects calls.
absl::Status ShardStoppedError(absl::string_view shard, const shardpb::Stop& stop);

// A node's reason for not serving a key, according to version `map_version` of the map. The request
// had no effect. A caller that has seen a later version waits instead of following the redirect.
struct ShardRedirect {
  int64_t map_version = 0;
  std::string shard = {};  // The shard to use. Empty if the caller must wait for a move.
  int64_t revision = 0;    // For a watcher or an Observe call, the next revision to deliver.

  friend bool operator==(const ShardRedirect&, const ShardRedirect&) = default;
};

// These functions convert to and from "MAP_VERSION/REVISION/SHARD", the value of kRedirectKey
// (metadata.h). ParseShardRedirect() returns nullopt if the text is malformed.
std::string FormatShardRedirect(const ShardRedirect& redirect);
std::optional<ShardRedirect> ParseShardRedirect(absl::string_view text);

}  // namespace synod::etcd

#endif  // SYNOD_COMMON_ETCD_SHARD_MAP_H_
