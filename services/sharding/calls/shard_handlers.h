// Serves the requests that other shards make on behalf of their clients
// (protos/synod/sharding/v1/shard.proto). They concern logins, the keys of leases, locks, and the
// clients that a move would break. The sender has authorized its client.
//
// Thread safety: the handlers run on any thread.
#ifndef SYNOD_SERVICES_SHARDING_CALLS_SHARD_HANDLERS_H_
#define SYNOD_SERVICES_SHARDING_CALLS_SHARD_HANDLERS_H_

#include "services/api/call/environment.h"
#include "services/api/store/store_reads.h"

namespace synod::sharding {

class ShardHandlers {
 public:
  // Installs the handlers for the lifetime of this object. `environment` must outlive it.
  explicit ShardHandlers(api::CallEnvironment* environment);
  ShardHandlers(const ShardHandlers&) = delete;
  ShardHandlers& operator=(const ShardHandlers&) = delete;
  ~ShardHandlers();

 private:
  using Callback = cluster::ShardCallback<shardpb::Response>;

  void Serve(const shardpb::Request& request, MonotonicTime deadline, Callback done);
  void Observe(const shardpb::ObserveRequest& request, Callback done);
  void GrantLease(const shardpb::GrantLeaseRequest& request, MonotonicTime deadline, Callback done);
  void Withdraw(const shardpb::Request& request, MonotonicTime deadline, Callback done);
  // Proposes `request` on behalf of this member, which exempts it from permission checks.
  void Propose(kv::Request request, const std::string& user, MonotonicTime deadline, Callback done);

  api::CallEnvironment& environment_;
  cluster::Backend& backend_;
  api::StoreReads lease_key_reads_;
};

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_CALLS_SHARD_HANDLERS_H_
