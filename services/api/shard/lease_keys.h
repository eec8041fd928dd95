// Reads the keys of a lease from all shards that own keys, and checks the client's permissions on
// them. All pages must come from one version of the shard map, so that a move neither hides nor
// repeats a key. The walk starts over if the map changes.
//
// Thread safety: used by one thread at a time.
#ifndef SYNOD_SERVICES_API_SHARD_LEASE_KEYS_H_
#define SYNOD_SERVICES_API_SHARD_LEASE_KEYS_H_

#include <functional>
#include <string>
#include <vector>

#include "common/limits/memory_budget.h"
#include "services/api/call/admitted_call.h"
#include "services/api/call/call_deadline.h"
#include "synod/sharding/v1/shard.pb.h"

namespace synod::api {

class LeaseKeyWalk {
 public:
  enum class Purpose : uint8_t {
    kList,    // Requires read permission, and keeps the keys.
    kRevoke,  // Requires write permission.
  };

  // The pointers must outlive this object.
  LeaseKeyWalk(const AdmittedCall* call, const CallDeadline* deadline, kv::LeaseGrantId grant,
               Purpose purpose);

  // Must be called once, in the root, after a linearizable read. `done` runs on the event loop, and
  // receives OK or the error for the client. It may destroy this object.
  void Start(std::function<void(absl::Status)> done);

  int64_t grant_id() const { return grant_.grant_id; }
  // Returns the keys in ascending order, like kv::ReadView::KeysOfLease().
  kv::ReadResult<std::vector<std::string>> SortedKeys(size_t max_bytes) const;

 private:
  void StartOver();
  void RequestPage(const std::string& first_key);
  void OnPage(const absl::StatusOr<shardpb::Response>& response);
  absl::Status AddKeys(const shardpb::LeaseKeysResponse& page);
  void FailBecauseOfShard(const absl::Status& cause);
  void Finish(const absl::Status& status);

  const AdmittedCall& call_;
  const CallDeadline& deadline_;
  const kv::LeaseGrantId grant_;
  const Purpose purpose_;
  std::function<void(absl::Status)> done_;
  int64_t map_version_ = 0;
  std::vector<std::string> remaining_shards_;  // The last one is being read.
  std::vector<std::string> keys_;
  size_t key_bytes_ = 0;
  MemoryShare memory_;
};

// The StoreReader (api/store/store_reads.h) that serves one page of a walk.
absl::StatusOr<shardpb::Response> ReadLeaseKeyPage(const shardpb::Request& request,
                                                   const kv::ReadView& view, kv::ReadLimits limits);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_SHARD_LEASE_KEYS_H_
