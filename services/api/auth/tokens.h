// Tokens that say who has signed in: JSON web tokens (RFC 7519) with etcd's claims.
//
// No member remembers them, so they hold at every member, also after a restart, or at none. Those
// of --auth-token=simple are signed with a secret that belongs to the rights (kv::EnableAuth) and
// so is the same everywhere; with "jwt" the operator gives keys. A token ends when its time is
// over, and when its user gets a new password or is deleted.
//
// Thread-safety: safe for concurrent use.
#ifndef SYNOD_SERVICES_API_AUTH_TOKENS_H_
#define SYNOD_SERVICES_API_AUTH_TOKENS_H_

#include <memory>
#include <optional>
#include <string>

#include "absl/base/thread_annotations.h"
#include "absl/container/flat_hash_map.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/clock.h"
#include "services/api/auth/signing_key.h"
#include "services/kv/auth/auth_store.h"
#include "services/kv/command/command.h"

namespace synod::api {

// Of simple tokens. etcd's end after five minutes without use, which one member cannot know of
// another; so these must last long enough for clients that sign in once.
inline constexpr absl::Duration kDefaultTokenTtl = absl::Hours(24);

// Returns 256 bits from OpenSSL's cryptographic generator, to sign simple tokens with.
std::string NewTokenKey();

class TokenProvider {
 public:
  // What etcd's --auth-token may say: "simple", or
  // "jwt,sign-method=RS256,pub-key=FILE,priv-key=FILE,ttl=5m". `ttl` is that of simple ones.
  // InvalidArgument for anything else. The clock, whose wall time counts, outlives the tokens.
  static absl::StatusOr<std::shared_ptr<const TokenProvider>> Create(absl::string_view option,
                                                                     absl::Duration ttl,
                                                                     const Clock* clock);

  TokenProvider(std::shared_ptr<const SigningKey> key, absl::Duration ttl, const Clock* clock)
      : key_(std::move(key)), ttl_(ttl), clock_(clock) {}

  // False when there is only a public key: others sign.
  bool can_sign() const { return key_ == nullptr || key_->can_sign(); }

  // False while a restored cluster has not chosen its key yet. No token is valid until then.
  bool HasKey(const kv::AuthStore& auth_store) const {
    return key_ != nullptr || !auth_store.token_key().empty();
  }

  // For a user who has shown the password that these rights know. Preconditions: can_sign() and
  // HasKey(rights).
  std::string Sign(const std::string& user, const kv::AuthStore& auth_store) const;

  // Whose token it is; nothing when it is none, or does not hold any more, or not yet as far as
  // these rights know.
  std::optional<kv::Principal> Authenticate(absl::string_view token,
                                            const kv::AuthStore& auth_store) const;

 private:
  struct Claims {
    kv::Principal principal;
    absl::Time expiry;
    // The key that verified the token. Another thread may replace the current key at any time.
    std::shared_ptr<const SigningKey> key;
  };

  std::shared_ptr<const SigningKey> KeyFor(const kv::AuthStore& auth_store) const;
  // What the token says, if it is signed.
  std::optional<Claims> Verify(const std::string& token, const kv::AuthStore& auth_store) const;

  const std::shared_ptr<const SigningKey> key_;  // null: the rights have it
  const absl::Duration ttl_;
  const Clock* const clock_;

  // The last one that rights had; and tokens that were signed with it, or with the operator's key,
  // because a client shows the same one with each call.
  mutable absl::Mutex mutex_;
  mutable std::string secret_ ABSL_GUARDED_BY(mutex_);
  mutable std::shared_ptr<const SigningKey> secret_key_ ABSL_GUARDED_BY(mutex_);
  mutable absl::flat_hash_map<std::string, Claims> cache_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_AUTH_TOKENS_H_
