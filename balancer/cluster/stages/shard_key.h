// Finds the key by which a request is routed to a shard, without parsing the whole request.
//
// The result is only a hint. Nodes decide ownership, so a request with an unusual encoding is at
// worst redirected.
//
// Thread safety: pure functions.
#ifndef SYNOD_BALANCER_CLUSTER_STAGES_SHARD_KEY_H_
#define SYNOD_BALANCER_CLUSTER_STAGES_SHARD_KEY_H_

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>

#include "absl/strings/string_view.h"
#include "common/etcd/methods.h"
#include "common/etcd/shard_map.h"

namespace synod::balancer {

inline constexpr size_t kMaxScannedRequestBytes = 4 << 10;

struct ShardKey {
  std::string key;             // May be truncated.
  std::string range_end = {};  // As in etcd. Set only for a read, which may span shards.
  int64_t revision = 0;        // See etcd::ShardFor().
};

// Returns true if the request of `method` has a key that selects a shard. False for Watch.
bool IsRoutedByKey(etcd::Method method);
// Returns true if a client may select the shard with etcd::kShardKey.
bool IsRoutedByName(etcd::Method method);

// In these two functions, `body` is the start of a request with gRPC framing.
// Returns true if more bytes would not change the result of ScanShardKey().
bool CanScanShardKey(absl::string_view body);
// Returns the first key, or nullopt if the request is compressed or the scanned bytes have no key.
std::optional<ShardKey> ScanShardKey(etcd::Method method, absl::string_view body);

// Returns the shard that serves `key`. The root serves the reads that span shards.
absl::string_view ShardOf(const shardpb::ShardMap& map, const ShardKey& key);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_STAGES_SHARD_KEY_H_
