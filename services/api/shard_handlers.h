// Serves the requests that the etcd calls of other shards make
// (protos/synod/sharding/v1/shard.proto). They concern logins, the keys of leases, and locks. The
// sender has authorized its client.
//
// Thread safety: the handlers run on any thread.
#ifndef SYNOD_SERVICES_API_SHARD_HANDLERS_H_
#define SYNOD_SERVICES_API_SHARD_HANDLERS_H_

#include <memory>

#include "services/api/call/environment.h"

namespace synod::api {

class ShardHandlers {
 public:
  // Installs the handlers for the lifetime of this object. `environment` must outlive it.
  explicit ShardHandlers(CallEnvironment* environment);
  ShardHandlers(const ShardHandlers&) = delete;
  ShardHandlers& operator=(const ShardHandlers&) = delete;
  ~ShardHandlers();

 private:
  struct ReadPool;
  using Callback = cluster::ShardCallback<shardpb::Response>;

  void Serve(const shardpb::Request& request, MonotonicTime deadline, Callback done);
  void ReadLeaseKeys(const shardpb::LeaseKeysRequest& request, MonotonicTime deadline,
                     Callback done);
  void GrantLease(const shardpb::GrantLeaseRequest& request, MonotonicTime deadline, Callback done);
  void Withdraw(const shardpb::Request& request, MonotonicTime deadline, Callback done);
  void Propose(kv::Request request, MonotonicTime deadline, Callback done);

  CallEnvironment& environment_;
  cluster::Backend& backend_;
  const std::shared_ptr<ReadPool> read_pool_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_SHARD_HANDLERS_H_
