// Auth tokens, implemented as JSON Web Tokens (RFC 7519) with etcd's claims.
//
// Tokens are stateless, so they are valid on every member and survive restarts. With
// --auth-token=simple, they are signed with a secret that is kept in the replicated auth store (see
// kv::EnableAuth). With --auth-token=jwt, the operator provides the keys. A token becomes invalid
// when it expires, when the user's password changes, or when the user is deleted.
//
// Thread safety: safe for concurrent use.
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
#include "services/store/kv/auth/auth_store.h"
#include "services/store/kv/command/command.h"

namespace synod::api {

// Keys for signing tokens with the JSON Web Token algorithms (RFC 7518, section 3; RFC 8037).
//
// Thread safety: immutable.
class SigningKey {
 public:
  // Paths of PEM key files, as in etcd. For the HMAC algorithms, `private_file` contains the raw
  // secret. If only `public_file` is set, the key can verify signatures but cannot sign.
  struct Files {
    std::string public_file{};
    std::string private_file{};
  };

  // Loads a key. Returns InvalidArgument if the algorithm is unknown, if a key does not suit the
  // algorithm, or if the public and private keys do not match.
  static absl::StatusOr<std::shared_ptr<const SigningKey>> Load(const std::string& algorithm,
                                                                const Files& files);

  // Returns an HS256 key with the given secret.
  static std::shared_ptr<const SigningKey> FromSecret(absl::string_view secret);

  virtual ~SigningKey() = default;

  virtual const std::string& algorithm() const = 0;
  virtual bool can_sign() const = 0;
  // Precondition: can_sign().
  virtual std::string Sign(absl::string_view message) const = 0;
  virtual bool Verify(absl::string_view message, absl::string_view signature) const = 0;
};

// Default time for which an unused simple token stays valid (see logins.h), as in etcd.
inline constexpr absl::Duration kDefaultTokenTtl = absl::Minutes(5);

// The users with this role may vouch for the calls of other users.
inline constexpr char kBalancerRole[] = "synod-balancer";

// Returns whether `user`, which may be null, has kBalancerRole or the root role.
bool IsTrustedAsBalancer(const kv::User* user);

// Generates a 256-bit key for signing simple tokens, using OpenSSL's secure random number
// generator.
std::string NewTokenKey();

class TokenProvider {
 public:
  // Creates a provider from the value of etcd's --auth-token flag, which is either "simple" or of
  // the form "jwt,sign-method=RS256,pub-key=FILE,priv-key=FILE,ttl=5m". Returns InvalidArgument for
  // any other value. `ttl` applies only to simple tokens. Expiry is based on the wall time of
  // `clock`, which must outlive the provider.
  static absl::StatusOr<std::shared_ptr<const TokenProvider>> Create(absl::string_view option,
                                                                     absl::Duration ttl,
                                                                     const Clock* clock);

  TokenProvider(std::shared_ptr<const SigningKey> key, absl::Duration ttl, const Clock* clock)
      : configured_key_(std::move(key)), ttl_(ttl), clock_(clock) {}

  // Returns false if only a public key is configured.
  bool can_sign() const { return configured_key_ == nullptr || configured_key_->can_sign(); }

  // Returns whether a token key is available. A cluster that was restored from a backup initially
  // has no key, and all tokens are invalid until a key has been generated.
  bool HasKey(const kv::AuthStore& auth_store) const {
    return configured_key_ != nullptr || !auth_store.token_key().empty();
  }

  // Issues a token for `user`. The caller must have verified the password against `auth_store`.
  // Preconditions: can_sign() and HasKey(auth_store).
  std::string Sign(const std::string& user, const kv::AuthStore& auth_store) const;

  // Issues a voucher (common/etcd/continuation.h), under the same conditions as Sign(). A voucher
  // is revoked like a token but does not expire. Neither is accepted in place of the other.
  std::string SignVoucher(const std::string& user, const kv::AuthStore& auth_store) const;
  // Returns whether `voucher` is valid and its user has the root role or kBalancerRole.
  bool IsTrustedVoucher(absl::string_view voucher, const kv::AuthStore& auth_store) const;

  struct Claims {
    kv::Principal principal;
    absl::Time not_before;
    absl::Time expiry;
    // The key that was used to verify the token. Another thread may replace the current key at any
    // time, so cached claims are valid only while the two keys match.
    std::shared_ptr<const SigningKey> key;
  };

  // Returns the claims of `token`, even if it has expired. Returns nullopt if the token is invalid,
  // not yet valid or revoked. Also returns nullopt if the token's user is not in `auth_store`. This
  // can happen to a valid token if `auth_store` is stale.
  std::optional<Claims> Authenticate(absl::string_view token,
                                     const kv::AuthStore& auth_store) const;

  absl::Time Now() const { return clock_->Wall(); }
  absl::Duration ttl() const { return ttl_; }
  bool has_simple_tokens() const { return configured_key_ == nullptr; }
  // Returns the expiry, in Unix seconds, of a token that is issued or extended now. A simple token
  // gets an extra quarter of the TTL, during which its use requires no extension.
  int64_t NewExpiry() const {
    return absl::ToUnixSeconds(Now() + (has_simple_tokens() ? ttl_ + ttl_ / 4 : ttl_));
  }

 private:
  std::shared_ptr<const SigningKey> KeyFor(const kv::AuthStore& auth_store) const;
  // Returns the token's claims if its signature is valid.
  std::optional<Claims> Verify(const std::string& token, const kv::AuthStore& auth_store) const;

  const std::shared_ptr<const SigningKey> configured_key_;  // Null for simple tokens.
  const absl::Duration ttl_;
  const Clock* const clock_;

  // The provider caches the auth store's most recent key. Verified tokens are also cached, because
  // clients send the same token with every call.
  mutable absl::Mutex mutex_;
  mutable std::string cached_secret_ ABSL_GUARDED_BY(mutex_);
  mutable std::shared_ptr<const SigningKey> cached_key_ ABSL_GUARDED_BY(mutex_);
  mutable absl::flat_hash_map<std::string, Claims> verified_tokens_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_AUTH_TOKENS_H_
