// The network between shards. Nodes use gRPC, and the simulator uses messages in virtual time.
//
// Thread safety: thread-safe.
#ifndef SYNOD_SERVICES_REPLICATION_INTERFACE_SHARD_CLIENT_H_
#define SYNOD_SERVICES_REPLICATION_INTERFACE_SHARD_CLIENT_H_

#include <functional>
#include <string>

#include "absl/status/statusor.h"
#include "common/base/monotonic_time.h"
#include "common/etcd/shard_map.h"
#include "synod/sharding/v1/shard.pb.h"

namespace synod::cluster {

template <class T>
using ShardCallback = std::function<void(absl::StatusOr<T>)>;

// Both fields are printable ASCII, and empty for an anonymous call.
struct ShardCredentials {
  std::string caller = {};  // The name of the calling shard.
  std::string secret = {};
};

struct ShardTarget {
  std::string url;        // The client URL of one member.
  std::string uuid = {};  // Unless empty, a member of another cluster must reject the call.
  ShardCredentials credentials = {};
};

// Returns whether `request` is a read on behalf of a client of the Store service.
inline bool IsStoreRead(const shardpb::Request& request) {
  return request.has_client() && !request.has_scan();
}

class ShardClient {
 public:
  virtual ~ShardClient() = default;

  // Makes one attempt to run Sharding::Serve() on a member. `done` runs exactly once, on any
  // thread, by about `deadline`, and must not block. It receives the member's status, Unavailable
  // if the member cannot be reached, or DeadlineExceeded.
  virtual void Call(const ShardTarget& target, const shardpb::Request& request,
                    MonotonicTime deadline, ShardCallback<shardpb::Response> done) = 0;
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_INTERFACE_SHARD_CLIENT_H_
