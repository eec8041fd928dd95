// The steps that the calls of the Store service share. Only the root serves that service, and it
// collects the parts of a response from the shards. A cluster without shards counts as one shard.
//
// A step that fails ends the call, and does not run its continuation.
//
// Thread safety: all methods and callbacks run on the call's event loop. RespondToQuery() may also
// be called from a read function.
#ifndef SYNOD_SERVICES_API_STORE_STORE_QUERY_H_
#define SYNOD_SERVICES_API_STORE_STORE_QUERY_H_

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

kv::RequiredAccess ReadAccessTo(const std::string& prefix);

// Sends `response` and ends the call. Fails the call with ResourceExhausted if there is no memory
// for the response.
void RespondToQuery(Call& call, const google::protobuf::Message& response, kv::Revision revision);

class StoreQuery {
 public:
  // The keys are the names of shards. A cluster without shards is etcd::kRootShard.
  using Requests = std::map<std::string, shardpb::Request>;
  using Responses = std::map<std::string, shardpb::Response>;

  // `call` must own this object, and `reads` must outlive the call. `start` is the handler's first
  // step, which Restart() runs again.
  StoreQuery(Call* call, StoreReads* reads, std::function<void()> start)
      : call_(*call), reads_(*reads), start_(std::move(start)) {}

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

  // Runs the first step again after a pause. Fails the call once the pauses exceed the request
  // timeout.
  void Restart();

 private:
  struct Round;  // The state of one ReadFromShards().

  bool TryAcquirePermits(Round& round);
  void SendRequests(const std::shared_ptr<Round>& round);
  // Stops the scan of usage in `shard` if the client cancels the call before the shard responds.
  void ForwardCancellation(std::weak_ptr<Round> weak_round, const std::string& shard,
                           uint64_t read_id);
  void OnResult(Round& round, const std::string& shard, ShardResult result);
  MonotonicTime DeadlineAfter(absl::Duration timeout) const;

  Call& call_;
  StoreReads& reads_;
  const std::function<void()> start_;
  int restart_count_ = 0;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_STORE_STORE_QUERY_H_
