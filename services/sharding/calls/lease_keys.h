// Reads the keys of a lease from all shards that own keys, and checks the client's permissions on
// them. All pages must come from one version of the shard map, so that a move neither hides nor
// repeats a key. The walk starts over if the map changes.
//
// Thread safety: used by one thread at a time.
#ifndef SYNOD_SERVICES_SHARDING_CALLS_LEASE_KEYS_H_
#define SYNOD_SERVICES_SHARDING_CALLS_LEASE_KEYS_H_

#include <functional>
#include <string>
#include <vector>

#include "common/limits/memory_budget.h"
#include "services/api/call/sharded_calls.h"
#include "synod/sharding/v1/shard.pb.h"

namespace synod::sharding {

class LeaseKeyWalk final : public api::ShardedCalls::Task {
 public:
  // See ShardedCalls::NewLeaseKeyWalk(). The keys in `result` are charged to `budget` for the
  // lifetime of this object, which the pointers must outlive.
  LeaseKeyWalk(const api::Call* call, MemoryBudget* budget, kv::LeaseGrantId grant,
               api::ShardedCalls::LeaseKeys* result, std::function<void(absl::Status)> done);

  void Start() override;

 private:
  void RequestPage(const std::string& first_key);
  void OnPage(const absl::StatusOr<shardpb::Response>& response);
  absl::Status AddKeys(const shardpb::LeaseKeysResponse& page);
  void FailBecauseOfShard(const absl::Status& cause);
  void Finish(const absl::Status& status);

  const api::Call& call_;
  const kv::LeaseGrantId grant_;
  api::ShardedCalls::LeaseKeys* const result_;
  std::function<void(absl::Status)> done_;
  int64_t map_version_ = 0;
  std::vector<std::string> remaining_shards_;  // The last one is being read.
  MemoryShare memory_;
};

// The StoreReader (api/store/store_reads.h) that serves one page of a walk.
absl::StatusOr<shardpb::Response> ReadLeaseKeyPage(const shardpb::Request& request,
                                                   const kv::ReadView& view, kv::ReadLimits limits);

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_CALLS_LEASE_KEYS_H_
