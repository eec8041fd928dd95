// Connects the leases in the root with their keys in all shards. A lease's end is sent to the
// shards at once. Such a call can be lost and skips frozen keys, so the root's leader also audits
// the shards for keys whose grant has ended (invariant 8 in docs/internals/sharding-protocol.md).
//
// Not thread-safe. Runs on LocalShard::tasks.
#ifndef SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_LEASES_H_
#define SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_LEASES_H_

#include <map>
#include <string>
#include <utility>
#include <vector>

#include "services/sharding/protocol/shard_syncer.h"

namespace synod::sharding {

class ShardLeases {
 public:
  // The arguments must outlive this object.
  ShardLeases(LocalShard* local, ShardCaller* caller, ShardSyncer* syncer);

  // See Sharding::CheckLeases() and Sharding::EndLease().
  void Check(const std::vector<int64_t>& leases, const std::string& user, MonotonicTime deadline,
             ShardCallback<std::vector<kv::LeaseGrantId>> done);
  void End(kv::LeaseGrantId grant, const std::string& user, MonotonicTime deadline,
           ShardCallback<kv::Revision> done);

  // Serves the other side of Check() in the root. Precondition: a linearizable read has just
  // completed.
  void ServeCheck(const shardpb::CheckLeasesRequest& request,
                  ShardCallback<shardpb::Response> done);

  // Starts the audits that are due. Call it periodically, and after each change of the map.
  void Audit(const shardpb::ShardMap& map);

 private:
  using Use = std::pair<int64_t, std::string>;  // A lease ID and a user.
  using CheckResults = std::map<Use, shardpb::CheckLeasesResponse::Result>;

  struct AuditState {
    MonotonicTime next_time;  // Infinite while a pass is running.
    int64_t map_version = 0;  // The map with which the last pass started. 0 if the pass failed.
  };
  struct AuditPass {
    std::string shard;
    bool is_urgent;  // The map has changed since the last pass.
    shardpb::ListGrantsRequest request = {};
  };

  void SendCheck(const std::vector<std::vector<Use>>& requests, ShardCallback<CheckResults> done);
  void SendEnd(const std::string& shard, const std::vector<kv::LeaseGrantId>& grants,
               ShardCallback<shardpb::EndLeasesResponse> done);
  // Lists a page of the shard's grants, ends those that the root no longer has, and continues with
  // the next page. Runs `done` at the end of the pass.
  void AuditNextPage(AuditPass pass, StatusCallback done);

  LocalShard& local_;
  ShardCaller& caller_;
  ShardSyncer& syncer_;
  // The checks with a user may wait for other shards, which must not delay the remaining checks.
  CallBatcher<std::vector<Use>, CheckResults> checks_;
  CallBatcher<std::vector<Use>, CheckResults> user_checks_;
  // Both maps are keyed by shard name.
  std::map<std::string, CallBatcher<kv::LeaseGrantId, shardpb::EndLeasesResponse>> endings_;
  std::map<std::string, AuditState> audits_;
};

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_LEASES_H_
