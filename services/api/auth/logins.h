// Decides whether a token has expired. As in etcd, a JWT has a fixed expiry, and a simple token
// expires once it has been unused for its TTL. A member that sees a simple token with less than the
// TTL left replicates a later expiry (kv/auth/logins.h), which happens about four times per TTL.
//
// Thread safety: safe for concurrent use.
#ifndef SYNOD_SERVICES_API_AUTH_LOGINS_H_
#define SYNOD_SERVICES_API_AUTH_LOGINS_H_

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "absl/container/flat_hash_set.h"
#include "absl/synchronization/mutex.h"
#include "common/etcd/continuation.h"
#include "common/log/logger.h"
#include "services/api/auth/tokens.h"
#include "services/replication/interface/backend.h"

namespace synod::api {

class SharedLogins;

// The principal is nullopt if the credentials are invalid, or if a failed read leaves that open.
using PrincipalResult = kv::ReadResult<std::optional<kv::Principal>>;

class Logins {
 public:
  // The arguments must outlive this object, and `logger`, unless null, must outlive `backend`.
  Logins(const TokenProvider* tokens, cluster::Backend* backend, Logger* logger = nullptr);

  // Returns the principal that `token` identifies, and counts as a use of the token. Returns
  // nullopt if the token is invalid, expired or revoked according to the local state.
  // With a `continuation`, which must come from a trusted balancer, a token that has expired since
  // the start of the call is accepted but not extended.
  PrincipalResult Authenticate(
      absl::string_view token, const kv::AuthStore& auth_store,
      const std::optional<etcd::Continuation>& continuation = std::nullopt) const;

  // Fetches from other shards what this shard may lack to accept `token`. Returns false, and does
  // not run `done`, if they cannot make the token valid. `done` runs on any thread.
  bool TryStartShardLookup(absl::string_view token, const kv::AuthStore& auth_store,
                           std::function<void()> done) const;
  SharedLogins& shared() const { return *shared_; }

 private:
  kv::ReadResult<bool> WasValidAtStart(const TokenProvider::Claims& claims,
                                       const etcd::Continuation& continuation) const;
  // Returns false if the login has expired. Times are Unix seconds.
  kv::ReadResult<bool> Extend(const std::string& user, int64_t signed_expiry, int64_t now) const;

  const TokenProvider& tokens_;
  cluster::Backend& backend_;
  Logger* const logger_;
  const NodeId self_;
  const std::shared_ptr<SharedLogins> shared_;

  // The logins that Extend() has accepted during `current_second_`.
  mutable absl::Mutex mutex_;
  mutable int64_t current_second_ ABSL_GUARDED_BY(mutex_) = 0;
  mutable absl::flat_hash_set<std::pair<std::string, int64_t>> accepted_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_AUTH_LOGINS_H_
