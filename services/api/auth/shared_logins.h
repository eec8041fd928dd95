// Keeps a simple token valid in all shards while it is in use in any of them. Each shard stores its
// own copy of a token's expiry (logins.h), so that it can authenticate clients without the root.
//
// A member that extends a token sends the new expiry to the root, which forwards it to all shards.
// A shard misses that call if it is unreachable or is added later. Before a member rejects a token
// as expired, it therefore asks the root, which asks the other shards if its own copy has expired.
//
// Thread safety: thread-safe. Callbacks run exactly once, on any thread, and must not block.
#ifndef SYNOD_SERVICES_API_AUTH_SHARED_LOGINS_H_
#define SYNOD_SERVICES_API_AUTH_SHARED_LOGINS_H_

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/log/logger.h"
#include "services/replication/interface/backend.h"
#include "services/replication/interface/shard_client.h"

namespace synod::api {

// Must be owned by a shared_ptr, because a lookup may outlast the server.
class SharedLogins : public std::enable_shared_from_this<SharedLogins> {
 public:
  // Both arguments must outlive all calls to other shards. `logger` may be null.
  SharedLogins(cluster::Backend* backend, Logger* logger) : backend_(*backend), logger_(logger) {}

  // Sends an extension to the other shards, if there are any.
  void Announce(const shardpb::Login& login);

  // Stores a later expiry for the expired `login` if another shard reports one within a second.
  // Concurrent lookups of a login share their calls, and a failed one is not repeated at once.
  void LookUp(const shardpb::Login& login, std::function<void()> done);
  // Like LookUp(), for the signing key that the first login after a restore has created in the
  // root.
  void LookUpTokenKey(std::function<void()> done);

  // These methods serve `extend_login` and `find_login` in shard.proto.
  void ServeExtension(const shardpb::Login& login, MonotonicTime deadline,
                      cluster::ShardCallback<shardpb::Response> done);
  void ServeLookup(const shardpb::Login& login, MonotonicTime deadline,
                   cluster::ShardCallback<shardpb::Response> done);

 private:
  struct Lookup {
    std::vector<std::function<void()>> waiters;  // Empty once the lookup has failed.
    MonotonicTime retry_time = MonotonicTime::InfiniteFuture();
  };

  // Returns true if the caller must start the lookup and then call FinishLookup().
  bool JoinLookup(const shardpb::Login& login, std::function<void()> done);
  void FinishLookup(const shardpb::Login& login, bool is_found);
  // Returns the shards that this one can call.
  std::vector<std::string> Neighbors() const;
  // Stores the first unexpired copy that a neighbor returns.
  void QueryShards(const shardpb::Login& login, MonotonicTime deadline, std::function<void()> done);
  void Store(const shardpb::Login& login, MonotonicTime deadline, std::function<void()> done);
  kv::ReadResult<int64_t> StoredExpiry(const shardpb::Login& login) const;

  cluster::Backend& backend_;
  Logger* const logger_;
  absl::Mutex mutex_;
  // By user and signed expiry. The empty user stands for the signing key.
  std::map<std::string, std::map<int64_t, Lookup>> lookups_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_AUTH_SHARED_LOGINS_H_
