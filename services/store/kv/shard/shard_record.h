// The sharding state of this cluster, which is stored under kShardStateKey and kept in memory.
//
// Thread safety: immutable.
#ifndef SYNOD_SERVICES_STORE_KV_SHARD_SHARD_RECORD_H_
#define SYNOD_SERVICES_STORE_KV_SHARD_SHARD_RECORD_H_

#include <memory>
#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "services/storage/engine/engine.h"
#include "services/store/kv/mvcc/key_ownership.h"
#include "services/store/kv/shard/placement.h"

namespace synod::kv {

class ShardRecord {
 public:
  explicit ShardRecord(shardpb::ShardState state);

  // Returns null if the cluster has never been sharded. See mvcc/versions.h for status codes.
  static absl::StatusOr<std::shared_ptr<const ShardRecord>> Load(
      const storage::EngineReader& reader);

  const shardpb::ShardState& state() const { return state_; }
  const KeyOwnership& ownership() const { return ownership_; }

 private:
  const shardpb::ShardState state_;
  KeyOwnership ownership_;
};

// Returns what the shard `name` may do with `range`. Null stands for the unassigned keys.
KeyAccess AccessTo(const shardpb::Range* range, absl::string_view name);

// Returns the index in `state.purges()`, or nullopt if the shard's map does not require this purge.
std::optional<int> FindPurge(const shardpb::ShardState& state, absl::string_view prefix,
                             int64_t phase_version);

// Returns the span of all keys that start with `prefix`.
inline Span SpanOfPrefix(const std::string& prefix) {
  return {prefix, etcd::PrefixEnd(prefix)};
}

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_SHARD_SHARD_RECORD_H_
