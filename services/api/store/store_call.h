// Base class for the calls of the Store service, which only the root serves.
//
// After a linearizable read, the call checks RequiredAccess() and continues in OnAuthorized(). A
// subclass then reads through ReadFromShards(), which works the same with and without shards, and
// ends the call with Respond() or Fail().
//
// Thread safety: all methods and callbacks run on the call's event loop. Respond() may also be
// called from Read().
#ifndef SYNOD_SERVICES_API_STORE_STORE_CALL_H_
#define SYNOD_SERVICES_API_STORE_STORE_CALL_H_

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "services/api/call/call.h"
#include "services/api/call/shard_waits.h"
#include "services/api/store/store_reads.h"
#include "synod/store/v1/store.pb.h"

namespace synod {
namespace storepb = store::v1;
}  // namespace synod

namespace synod::api {

class StoreCall : public Call {
 public:
  // `reads` must outlive the call.
  StoreCall(const LoopEnvironment& environment, Method method, const GrpcCallArgs& args,
            StoreReads* reads)
      : Call(environment, method, args), reads_(*reads) {}

 protected:
  // The keys are the names of shards. A cluster without shards is etcd::kRootShard.
  using Requests = std::map<std::string, shardpb::Request>;
  using Responses = std::map<std::string, shardpb::Response>;

  void Begin() override { reader().Authorize(/*linearizable=*/true); }

  static kv::RequiredAccess ReadAccessTo(const std::string& prefix);

  // Has each shard run its StoreReader, in parallel, and passes all responses to `done`. Any error
  // fails the call instead, except that StaleMapError() leads to Restart(). `timeout` replaces the
  // server's request timeout.
  void ReadFromShards(Requests requests, std::function<void(Responses)> done,
                      std::optional<absl::Duration> timeout = std::nullopt);
  void ReadFromShards(const std::string& shard, shardpb::Request request,
                      std::function<void(shardpb::Response)> done);

  // Runs cluster::Sharding::Align(), and fails the call if that fails. Without shards, passes the
  // current revision.
  void Align(std::vector<std::string> shards, std::function<void(kv::Revision)> done);

  // Runs Begin() again after a pause. Fails the call once the pauses exceed the request timeout.
  void Restart();

  // Sends `response`, which must be the call's response message, and ends the call. Fails the call
  // with ResourceExhausted if there is no memory for the response.
  void Respond(const google::protobuf::Message& response, kv::Revision revision);

 private:
  struct Round;  // The state of one ReadFromShards().

  bool TryAcquirePermits(Round& round);
  void SendRequests(const std::shared_ptr<Round>& round);
  // Stops the scan of usage in `shard` if the client cancels the call before the shard responds.
  void ForwardCancellation(std::weak_ptr<Round> weak_round, const std::string& shard,
                           uint64_t read_id);
  void OnResult(Round& round, const std::string& shard, ShardResult result);
  MonotonicTime DeadlineAfter(absl::Duration timeout) const;

  StoreReads& reads_;
  int restart_count_ = 0;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_STORE_STORE_CALL_H_
