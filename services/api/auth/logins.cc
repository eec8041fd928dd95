#include "services/api/auth/logins.h"

#include "services/api/auth/shared_logins.h"
#include "services/store/kv/metadata_reads.h"

namespace synod::api {
namespace {

constexpr absl::Duration kLoginExtensionTimeout = absl::Seconds(5);

// By how much this member's clock may be ahead of the clock of the member that admitted a call.
constexpr absl::Duration kMaxAdmissionClockSkew = absl::Minutes(1);

shardpb::Login ToLoginMessage(const kv::ExtendLoginRequest& request) {
  shardpb::Login login;
  login.set_user(request.user);
  login.set_signed_expiry(request.signed_expiry);
  login.set_expiry(request.new_expiry);
  login.set_now(request.now);
  return login;
}

}  // namespace

Logins::Logins(const TokenProvider* tokens, cluster::Backend* backend, Logger* logger)
    : tokens_(*tokens),
      backend_(*backend),
      logger_(logger),
      self_(backend->Status().self),
      shared_(std::make_shared<SharedLogins>(backend, logger)) {}

PrincipalResult Logins::Authenticate(absl::string_view token, const kv::AuthStore& auth_store,
                                     const std::optional<etcd::Continuation>& continuation) const {
  std::optional<TokenProvider::Claims> claims = tokens_.Authenticate(token, auth_store);
  if (!claims) return {};
  const absl::Time now = tokens_.Now();
  kv::ReadResult<bool> is_valid =
      tokens_.has_simple_tokens() && claims->expiry - now < tokens_.ttl()
          ? Extend(claims->principal.user, absl::ToUnixSeconds(claims->expiry),
                   absl::ToUnixSeconds(now))
          : now < claims->expiry;
  if (is_valid != true && continuation) is_valid = WasValidAtStart(*claims, *continuation);
  if (!is_valid.has_value()) return std::unexpected(is_valid.error());
  if (!*is_valid) return std::nullopt;
  return std::move(claims->principal);
}

bool Logins::TryStartShardLookup(absl::string_view token, const kv::AuthStore& auth_store,
                                 std::function<void()> done) const {
  if (token.empty() || !tokens_.has_simple_tokens()) return false;
  if (!tokens_.HasKey(auth_store)) {
    shared_->LookUpTokenKey(std::move(done));
    return true;
  }
  const std::optional<TokenProvider::Claims> claims = tokens_.Authenticate(token, auth_store);
  if (!claims) return false;
  shared_->LookUp(ToLoginMessage({.user = claims->principal.user,
                                  .signed_expiry = absl::ToUnixSeconds(claims->expiry),
                                  .now = absl::ToUnixSeconds(tokens_.Now())}),
                  std::move(done));
  return true;
}

kv::ReadResult<bool> Logins::WasValidAtStart(const TokenProvider::Claims& claims,
                                             const etcd::Continuation& continuation) const {
  absl::Time start = tokens_.Now() - continuation.age;
  if (!tokens_.has_simple_tokens()) {
    // Admission alone proves nothing about a JWT, because authentication may have been disabled.
    if (continuation.was_admitted) start -= kMaxAdmissionClockSkew;
    return start < claims.expiry;
  }
  // The extensions of an expired token may have been discarded.
  if (continuation.was_admitted) return true;
  const int64_t signed_expiry = absl::ToUnixSeconds(claims.expiry);
  if (start < absl::FromUnixSeconds(signed_expiry)) return true;
  return kv::FindLoginExpiry(*backend_.View(), claims.principal.user, signed_expiry)
      .transform([start](int64_t expiry) { return start < absl::FromUnixSeconds(expiry); });
}

kv::ReadResult<bool> Logins::Extend(const std::string& user, int64_t signed_expiry,
                                    int64_t now) const {
  {
    absl::MutexLock lock(&mutex_);
    if (now != current_second_) accepted_.clear();
    current_second_ = now;
    if (accepted_.contains(std::pair(user, signed_expiry))) return true;
  }
  const kv::ReadResult<int64_t> stored = kv::FindLoginExpiry(*backend_.View(), user, signed_expiry);
  // Damage does not invalidate a token that needs no extension. Applying one would fail.
  if (!stored && signed_expiry > now) return true;
  if (!stored) return std::unexpected(stored.error());
  const int64_t expiry = *stored;
  if (expiry <= now) return false;
  {
    absl::MutexLock lock(&mutex_);
    if (current_second_ == now) accepted_.emplace(user, signed_expiry);
  }
  const int64_t new_expiry = tokens_.NewExpiry();
  if (absl::Seconds(expiry - now) > tokens_.ttl() || new_expiry <= expiry) return true;
  const kv::ExtendLoginRequest extension{user, signed_expiry, new_expiry, now};
  shared_->Announce(ToLoginMessage(extension));
  kv::Command command{extension, {.member = self_}};
  auto done = [&backend = backend_, logger = logger_, user,
               signed_expiry](const group::ProposeOutcome& outcome) {
    if (outcome.failure != group::Failure::kNone || outcome.result.error != kv::Error::kNone)
      return;
    if (kv::FindLoginExpiry(*backend.View(), user, signed_expiry).value_or(signed_expiry) ==
        signed_expiry)
      Logger::LimitReached(logger, Limit::kLogins).With("user", user);
  };
  // If the proposal fails, a later use of the token repeats it.
  if (backend_.CheckAdmission(command.request, command.header) == kv::Error::kNone) {
    backend_.Propose(std::move(command), backend_.Now() + kLoginExtensionTimeout, std::move(done));
  }
  return true;
}

}  // namespace synod::api
